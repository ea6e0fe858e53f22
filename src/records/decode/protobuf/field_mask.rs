//! The string that stands for a `FieldMask` in Protobuf's JSON mapping, such as `user.displayName,photo`.
//!
//! It is only an input. Decoding shows the message's `paths`, which filters can look into.
//!
//! The mapping converts letter by letter and keeps dots. `heck` would drop the dots, and take a run of capitals for one word.

/// The paths as they are stored, in snake case.
pub fn split_paths(mask: &str) -> impl Iterator<Item = String> {
    mask.split_terminator(',').map(|path| {
        let mut stored = String::new();
        for character in path.chars() {
            if character.is_ascii_uppercase() {
                stored.push('_');
            }
            stored.push(character.to_ascii_lowercase());
        }
        stored
    })
}

pub fn join_paths<'a>(paths: impl Iterator<Item = &'a str>) -> String {
    let mut mask = String::new();
    let mut begins_word = false;
    for character in Vec::from_iter(paths).join(",").chars() {
        if begins_word {
            mask.push(character.to_ascii_uppercase());
        } else if character != '_' {
            mask.push(character);
        }
        begins_word = character == '_';
    }
    mask
}
