//! Reads the definition files. `src/common/protocol/definitions/README.md` describes the notation.
//!
//! Every mistake in a file is an error that names file and line; nothing is guessed.

use crate::model::{
    ApiDef, BodyRole, FieldDef, FieldDefType, MessageBody, MessageDef, StructDef, VersionRange,
};

const INDENT: usize = 4;

struct DefinitionLine<'a> {
    number: usize,
    depth: usize,
    text: &'a str,
}

struct DefinitionParser<'a> {
    lines: Vec<DefinitionLine<'a>>,
    at: usize,
}

/// All definitions of one file, in its order.
pub fn definitions(text: &str) -> Result<Vec<MessageDef>, String> {
    let mut parser = DefinitionParser {
        lines: lines(text)?,
        at: 0,
    };
    let mut all = Vec::new();
    while parser.at < parser.lines.len() {
        all.push(parser.definition()?);
    }
    Ok(all)
}

fn lines(text: &str) -> Result<Vec<DefinitionLine<'_>>, String> {
    let mut lines = Vec::new();
    for (index, raw) in text.lines().enumerate() {
        let text = raw.trim();
        let spaces = raw.len() - raw.trim_start().len();
        if text.is_empty() {
            continue;
        }
        if spaces % INDENT != 0 {
            return Err(format!("line {}: indent by {INDENT} spaces", index + 1));
        }
        lines.push(DefinitionLine {
            number: index + 1,
            depth: spaces / INDENT,
            text,
        });
    }
    Ok(lines)
}

impl<'a> DefinitionParser<'a> {
    fn peek(&self) -> Option<&DefinitionLine<'a>> {
        self.lines.get(self.at)
    }

    fn fail<T>(&self, why: &str) -> Result<T, String> {
        let line = &self.lines[self.at.min(self.lines.len() - 1)];
        Err(format!("line {}: {why}: {}", line.number, line.text))
    }

    /// Consumes the next line if it is unindented and starts with `word`, and returns its rest.
    fn take_keyword(&mut self, word: &str) -> Option<&'a str> {
        let line = self.peek()?;
        let rest = line.text.strip_prefix(word)?;
        if line.depth != 0 || !(rest.is_empty() || rest.starts_with(' ')) {
            return None;
        }
        let rest = rest.trim();
        self.at += 1;
        Some(rest)
    }

    fn definition(&mut self) -> Result<MessageDef, String> {
        let mut doc = "";
        while let Some(comment) = self.take_keyword("#") {
            doc = comment;
        }
        let api = self.take_keyword("api");
        let Some(heading) = api.or_else(|| self.take_keyword("data")) else {
            return self.fail("expected `api` or `data`");
        };
        let (name, number) = match heading.split_once(' ') {
            Some((name, number)) => (name, number.parse::<i16>().ok()),
            None => (heading, None),
        };
        let listeners = self.take_keyword("listeners").unwrap_or("");
        let Some(versions) = self.take_keyword("versions").and_then(|v| range(v, None)) else {
            return self.fail("expected `versions`");
        };
        let from = |word: Option<&str>| word.and_then(|w| w.trim_end_matches('+').parse().ok());
        let mut definition = MessageDef {
            name: name.to_owned(),
            doc: doc.to_owned(),
            api: None,
            id: number,
            versions,
            flexible_from: from(self.take_keyword("flexible")),
            bodies: Vec::new(),
            structs: Vec::new(),
        };
        let unstable: Option<i16> = from(self.take_keyword("unstable"));
        let advertised: Option<i16> = from(self.take_keyword("advertised-from"));
        if api.is_some() {
            let Some(key) = number else {
                return self.fail("an api needs its key");
            };
            definition.api = Some(ApiDef {
                key,
                on_broker: listeners.split(' ').any(|l| l == "broker"),
                on_controller: listeners.split(' ').any(|l| l == "controller"),
                advertised_from: advertised.unwrap_or(versions.from),
                advertised_to: unstable.map_or(versions.to, |first| first - 1),
            });
            definition.id = None;
            self.body(&mut definition, "request", BodyRole::Request, "Request")?;
            self.body(&mut definition, "response", BodyRole::Response, "Response")?;
        } else {
            self.body(&mut definition, "fields", BodyRole::Fields, "")?;
        }
        check_names(&definition)?;
        Ok(definition)
    }

    fn body(
        &mut self,
        definition: &mut MessageDef,
        word: &str,
        role: BodyRole,
        suffix: &str,
    ) -> Result<(), String> {
        if self.take_keyword(word).is_none() {
            return self.fail(&format!("expected `{word}`"));
        }
        let root = format!("{}{suffix}", definition.name);
        let versions = definition.versions;
        let fields = self.fields(1, versions, &mut definition.structs)?;
        definition.structs.push(StructDef {
            name: root.clone(),
            versions,
            fields,
        });
        definition.bodies.push(MessageBody { role, root });
        while let Some(line) = self.peek().filter(|line| line.depth == 1) {
            let Some(heading) = line.text.strip_prefix("struct ") else {
                return self.fail("expected a field or `struct`");
            };
            let mut words = heading.split(' ');
            let name = words.next().unwrap_or("").to_owned();
            let own = words.next().and_then(|v| range(v, Some(versions)));
            let versions = own.unwrap_or(versions);
            self.at += 1;
            let fields = self.fields(2, versions, &mut definition.structs)?;
            definition.structs.push(StructDef {
                name,
                versions,
                fields,
            });
        }
        Ok(())
    }

    /// The fields at `depth`; structs described below a field are added to `structs`.
    fn fields(
        &mut self,
        depth: usize,
        versions: VersionRange,
        structs: &mut Vec<StructDef>,
    ) -> Result<Vec<FieldDef>, String> {
        let mut fields = Vec::new();
        while let Some(line) = self.peek() {
            if line.depth != depth || line.text.starts_with("struct ") {
                break;
            }
            let field = match field(line.text, versions) {
                Ok(field) => field,
                Err(why) => return self.fail(&why),
            };
            self.at += 1;
            if self.peek().is_some_and(|next| next.depth == depth + 1) {
                let FieldDefType::Struct(name) = field.kind.clone() else {
                    return self.fail("only a struct has fields");
                };
                let inner = self.fields(depth + 1, field.versions, structs)?;
                structs.push(StructDef {
                    name,
                    versions: field.versions,
                    fields: inner,
                });
            }
            fields.push(field);
        }
        Ok(fields)
    }
}

/// Reads `name: type [versions] [null versions] [tag n] [= default] [ignorable] [of entity]`.
fn field(text: &str, outer: VersionRange) -> Result<FieldDef, String> {
    let (name, rest) = text.split_once(": ").ok_or("expected `name: type`")?;
    let mut words = rest.split(' ').peekable();
    let written = words.next().unwrap_or("");
    let always_nullable = written.ends_with('?');
    let bare = written.trim_end_matches('?');
    let array = bare.starts_with("[]");
    let mut field = FieldDef {
        name: name.to_owned(),
        kind: kind(bare.trim_start_matches("[]"))?,
        array,
        versions: outer,
        nullable: None,
        tag: None,
        default: None,
        ignorable: false,
        entity: String::new(),
    };
    if let Some(versions) = words.peek().and_then(|w| range(w, Some(outer))) {
        field.versions = versions;
        words.next();
    }
    if always_nullable {
        field.nullable = Some(field.versions);
    }
    while let Some(word) = words.next() {
        let mut argument = || words.next().ok_or(format!("`{word}` needs a value"));
        match word {
            "null" => {
                let range = range(argument()?, Some(outer)).ok_or("bad versions after `null`")?;
                field.nullable = range.intersect(field.versions);
            }
            "tag" => field.tag = Some(argument()?.parse().map_err(|_| "bad tag")?),
            "=" => field.default = Some(argument()?.to_owned()),
            "of" => field.entity = argument()?.to_owned(),
            "ignorable" => field.ignorable = true,
            _ => return Err(format!("unknown word `{word}`")),
        }
    }
    Ok(field)
}

fn kind(name: &str) -> Result<FieldDefType, String> {
    Ok(match name {
        "bool" => FieldDefType::Bool,
        "int8" => FieldDefType::Int8,
        "int16" => FieldDefType::Int16,
        "uint16" => FieldDefType::Uint16,
        "int32" => FieldDefType::Int32,
        "int64" => FieldDefType::Int64,
        "float64" => FieldDefType::Float64,
        "uuid" => FieldDefType::Uuid,
        "string" => FieldDefType::String,
        "bytes" => FieldDefType::Bytes,
        "records" => FieldDefType::Records,
        _ if name.starts_with(char::is_uppercase) => FieldDefType::Struct(name.to_owned()),
        _ => return Err(format!("unknown type `{name}`")),
    })
}

/// Reads `3`, `3-5` or `3+` (up to the end of `outer`); `None` if it is not a range inside `outer`.
fn range(text: &str, outer: Option<VersionRange>) -> Option<VersionRange> {
    let versions = if let Some(from) = text.strip_suffix('+') {
        VersionRange {
            from: from.parse().ok()?,
            to: outer?.to,
        }
    } else if let Some((from, to)) = text.split_once('-') {
        VersionRange {
            from: from.parse().ok()?,
            to: to.parse().ok()?,
        }
    } else {
        let only = text.parse().ok()?;
        VersionRange {
            from: only,
            to: only,
        }
    };
    let inside = outer.is_none_or(|outer| outer.covers(versions));
    (versions.from <= versions.to && inside).then_some(versions)
}

/// Every struct is described exactly once and every struct a field names is described.
fn check_names(definition: &MessageDef) -> Result<(), String> {
    for structure in &definition.structs {
        let same = definition
            .structs
            .iter()
            .filter(|s| s.name == structure.name);
        if same.count() != 1 {
            return Err(format!("struct {} is described twice", structure.name));
        }
        for field in &structure.fields {
            if let FieldDefType::Struct(name) = &field.kind
                && !definition.structs.iter().any(|s| s.name == *name)
            {
                return Err(format!("struct {name} is not described"));
            }
            if field.tag.is_some() && !definition.is_flexible(field.versions.from) {
                return Err(format!("{} has a tag where there are none", field.name));
            }
        }
    }
    Ok(())
}
