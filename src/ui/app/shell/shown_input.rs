//! The keys and clicks that the audience is shown in presenter mode.

use std::collections::VecDeque;

use egui::Pos2;

use crate::context::state::UiState;

/// How long a key press stays on screen; the next constant is the same for a click.
const KEY_DISPLAY_S: f64 = 2.0;
const CLICK_DISPLAY_S: f64 = 0.6;
/// The maximum number of clicks on screen.
const MAX_SHOWN: usize = 3;

/// A key that was pressed.
#[derive(Debug, Clone, PartialEq)]
pub struct ShownKeyPress {
    /// As printed on the keyboard: `Shift K`.
    pub keys: String,
    /// What it did; empty if the key is no shortcut.
    pub description: String,
    since: f64,
}

/// The newest key press and clicks. Times are seconds on the window's own clock.
#[derive(Debug, Clone, Default)]
pub struct ShownInput {
    pressed: Option<ShownKeyPress>,
    clicked: VecDeque<(Pos2, f64)>,
}

/// Shows a key press, if presenter mode is on.
pub fn record_key_press(state: &mut UiState, keys: String, description: String, since: f64) {
    if state.presenter.is_on {
        state.features.get_mut::<ShownInput>().pressed = Some(ShownKeyPress {
            keys,
            description,
            since,
        });
    }
}

impl ShownInput {
    /// Shows where a mouse button was pressed.
    pub fn show_click(&mut self, at: Pos2, now: f64) {
        self.clicked.push_back((at, now));
        if self.clicked.len() > MAX_SHOWN {
            self.clicked.pop_front();
        }
    }

    /// Drops the key press and the clicks that have been shown long enough. Returns true if it dropped the key press.
    pub fn expire(&mut self, now: f64) -> bool {
        self.clicked
            .retain(|(_, since)| now - since < CLICK_DISPLAY_S);
        let expired = self.pressed.take_if(|key| now - key.since >= KEY_DISPLAY_S);
        expired.is_some()
    }

    /// The key press on screen, which is the last one.
    pub fn pressed(&self) -> Option<&ShownKeyPress> {
        self.pressed.as_ref()
    }

    /// The clicks on screen, each with the elapsed fraction of its display time.
    pub fn clicked(&self, now: f64) -> impl Iterator<Item = (Pos2, f32)> {
        let part = move |since: f64| ((now - since) / CLICK_DISPLAY_S).clamp(0.0, 1.0) as f32;
        self.clicked
            .iter()
            .map(move |(at, since)| (*at, part(*since)))
    }

    /// Seconds until the key press expires.
    pub fn next_expiry_in(&self, now: f64) -> Option<f64> {
        let key = self.pressed.as_ref()?;
        Some((key.since + KEY_DISPLAY_S - now).max(0.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_shown_for_two_seconds_and_only_to_an_audience() {
        let mut state = UiState::default();
        record_key_press(&mut state, "K".into(), "kill broker 2".into(), 1.0);
        assert_eq!(state.features.get::<ShownInput>().pressed(), None);
        state.presenter.is_on = true;
        record_key_press(&mut state, "K".into(), "kill broker 2".into(), 0.1);
        record_key_press(&mut state, "R".into(), "restart broker 2".into(), 0.4);
        let presenting = state.features.get_mut::<ShownInput>();
        assert!(!presenting.expire(2.25));
        assert_eq!(presenting.pressed().unwrap().keys, "R");
        assert!(presenting.expire(2.5));
        assert_eq!(presenting.next_expiry_in(2.5), None);
    }
}
