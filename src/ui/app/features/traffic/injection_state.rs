//! Opens the dialog "Make requests fail" and the list of rules.

use klar_model::InjectionRule;

use super::injection_form::InjectionForm;
use super::state::TrafficTab;
use crate::context::state::{DialogKind, UiState};

impl UiState {
    /// Opens the dialog "Make requests fail", filled in from this rule. A rule without a schedule fires once.
    pub fn open_inject_dialog(&mut self, rule: &InjectionRule) {
        self.injection_form = InjectionForm::from_rule(rule);
        self.dialog = Some(DialogKind::Inject);
    }

    pub fn open_injections(&mut self) {
        self.open_traffic_tab(TrafficTab::Injections);
    }
}
