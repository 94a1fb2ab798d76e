//! Validates the arguments of messages against JSON Schema. docs/build/plugins.md lists the supported keywords.
mod kb;

use kb::{Message, Plugin, Value, Verdict};
use std::cmp::Ordering;

/// Schemas by URI. One that ends in a dot is for all URIs that begin with it.
struct Checker(Vec<(&'static str, Rules)>);

struct Rules {
    args: Option<Document>,
    kwargs: Option<Document>,
}

kb::export!(Checker);

impl Plugin for Checker {
    fn new(settings: Value<'static>) -> Result<Self, String> {
        let mut all = vec![];
        for (uri, rules) in entries(settings, "the settings")? {
            let mut of = Rules {
                args: None,
                kwargs: None,
            };
            for (key, schema) in entries(rules, uri)? {
                let place = format!("{}: {}", uri, key);
                match key {
                    "args" => of.args = Some(Document::new(schema, &place)?),
                    "kwargs" => of.kwargs = Some(Document::new(schema, &place)?),
                    _ => {
                        return Err(format!(
                            "{}: unknown key; use args or kwargs, each with a schema",
                            place
                        ))
                    }
                }
            }
            all.push((uri, of));
        }
        if all.is_empty() {
            return Err("no schemas are configured; use URI: {args: SCHEMA, kwargs: SCHEMA}".into());
        }
        all.sort_by_key(|(uri, _)| usize::MAX - uri.len()); // the longest is the most exact
        Ok(Checker(all))
    }

    fn judge(&mut self, message: &Message) -> Verdict {
        let uri = message.uri;
        let rules = match self
            .0
            .iter()
            .find(|(u, _)| *u == uri || u.ends_with('.') && uri.starts_with(u))
        {
            Some((_, rules)) => rules,
            None => return Verdict::Pass,
        };
        let payload = match message.payload() {
            Some(payload) => payload,
            None => {
                return refuse("the arguments are encrypted and cannot be validated".into())
            }
        };
        let (args, kwargs) = (Value::List(payload.args), Value::Map(payload.kwargs()));
        for (what, schema, value) in [
            ("args", &rules.args, &args),
            ("kwargs", &rules.kwargs, &kwargs),
        ] {
            if let Some(Err(fault)) = schema.as_ref().map(|d| d.check(&d.root, value)) {
                return refuse(format!("{}{} {}", what, fault.path, fault.text));
            }
        }
        Verdict::Pass
    }
}

fn refuse(text: String) -> Verdict {
    kb::refuse("wamp.error.invalid_argument", text)
}

/// A schema with the definitions that it refers to.
struct Document {
    root: Schema,
    definitions: Vec<(&'static str, Schema)>,
}

/// All of these have to hold.
type Schema = Vec<Rule>;

enum Rule {
    Never,
    Types(Vec<&'static str>),
    OneOfValues(Vec<Value<'static>>),
    /// How the value may compare to the number, and how this is said.
    Limit(Value<'static>, [Ordering; 2], &'static str),
    MultipleOf(Value<'static>),
    /// The least and the most of something that texts, lists or maps have.
    Length(fn(&Value) -> Option<usize>, usize, usize, &'static str),
    Unique,
    Required(Vec<&'static str>),
    Properties(Vec<(&'static str, Schema)>, Option<Schema>),
    Items(Vec<Schema>, Option<Schema>),
    /// So many of the schemas have to hold, at least and at most.
    Some(Vec<Schema>, usize, usize),
    Reference(usize),
}

/// What is wrong with a value, and where.
struct Fault {
    path: String,
    text: String,
}

fn fault<T>(text: impl Into<String>) -> Result<T, Fault> {
    Err(Fault {
        path: String::new(),
        text: text.into(),
    })
}

/// Puts a part of the way in front of that to the fault.
fn inside(result: Result<(), Fault>, part: impl Fn() -> String) -> Result<(), Fault> {
    result.map_err(|f| Fault {
        path: part() + &f.path,
        text: f.text,
    })
}

impl Document {
    fn new(schema: Value<'static>, place: &str) -> Result<Document, String> {
        let mut definitions = vec![];
        if let Value::Map(map) = schema {
            definitions = map
                .get("$defs")
                .map_or(Ok(vec![]), |all| entries(all, place))?;
        }
        let names: Vec<&str> = definitions.iter().map(|(name, _)| *name).collect();
        let mut d = Document {
            root: parse(schema, &names, place)?,
            definitions: vec![],
        };
        for (name, schema) in definitions {
            d.definitions.push((
                name,
                parse(schema, &names, &format!("{}.$defs.{}", place, name))?,
            ));
        }
        for (name, schema) in &d.definitions {
            if d.circular(schema, 0) {
                return Err(format!(
                    "{}: $defs.{} refers to itself without descending into a value",
                    place, name
                ));
            }
        }
        Ok(d)
    }

    /// Whether a value would be checked against the same schema again and again.
    fn circular(&self, schema: &Schema, depth: usize) -> bool {
        depth > self.definitions.len()
            || schema.iter().any(|rule| match rule {
                Rule::Some(schemas, _, _) => schemas.iter().any(|s| self.circular(s, depth)),
                Rule::Reference(n) => self.circular(&self.definitions[*n].1, depth + 1),
                _ => false,
            })
    }

    fn check(&self, schema: &Schema, value: &Value) -> Result<(), Fault> {
        schema.iter().try_for_each(|rule| self.follow(rule, value))
    }

    fn follow(&self, rule: &Rule, value: &Value) -> Result<(), Fault> {
        match (rule, value) {
            (Rule::Never, _) => return fault("is not allowed"),
            (Rule::Types(types), _) if !types.iter().any(|t| is(value, t)) => {
                return fault(format!("must be {}", types.join(" or ")))
            }
            (Rule::OneOfValues(values), _) if !values.iter().any(|v| same(v, value)) => {
                return fault(format!(
                    "must be {}",
                    values.iter().map(shown).collect::<Vec<_>>().join(" or ")
                ))
            }
            (Rule::Limit(limit, allowed, text), _) if !within(value, limit, allowed) => {
                return fault(format!("must be {} {}", text, shown(limit)))
            }
            (Rule::MultipleOf(n), _) if !multiple(value, n) => {
                return fault(format!("must be a multiple of {}", shown(n)))
            }
            (Rule::Length(count, least, most, what), _) => match count(value) {
                Some(n) if n < *least => {
                    return fault(format!("has {} {}, but the minimum is {}", n, what, least))
                }
                Some(n) if n > *most => {
                    return fault(format!("has {} {}, but the maximum is {}", n, what, most))
                }
                _ => {}
            },
            (Rule::Unique, Value::List(list))
                if list
                    .iter()
                    .enumerate()
                    .any(|(i, v)| list.iter().take(i).any(|w| same(&v, &w))) =>
            {
                return fault("has duplicate items")
            }
            (Rule::Required(keys), Value::Map(map)) => {
                if let Some(key) = keys.iter().find(|k| map.get(k).is_none()) {
                    return fault(format!("is missing the required key {}", key));
                }
            }
            (Rule::Properties(known, others), Value::Map(map)) => {
                for (k, v) in map.iter() {
                    let key = k.text().unwrap_or("?");
                    let schema = known
                        .iter()
                        .find(|(name, _)| *name == key)
                        .map(|(_, s)| s)
                        .or(others.as_ref());
                    inside(schema.map_or(Ok(()), |s| self.check(s, &v)), || {
                        format!(".{}", key)
                    })?;
                }
            }
            (Rule::Items(first, rest), Value::List(list)) => {
                for (i, v) in list.iter().enumerate() {
                    inside(
                        first
                            .get(i)
                            .or(rest.as_ref())
                            .map_or(Ok(()), |s| self.check(s, &v)),
                        || format!("[{}]", i),
                    )?;
                }
            }
            (Rule::Some(schemas, least, most), _) => {
                let mut last = Ok(());
                let mut hold = 0;
                for s in schemas {
                    match self.check(s, value) {
                        Ok(()) => hold += 1,
                        wrong => last = wrong,
                    }
                }
                if hold > *most {
                    return fault("matches a schema that it must not match");
                }
                if hold < *least {
                    return last; // one of the reasons is better than none
                }
            }
            (Rule::Reference(n), _) => return self.check(&self.definitions[*n].1, value),
            _ => {}
        }
        Ok(())
    }
}

/// The entries of a map whose keys are texts.
fn entries(
    value: Value<'static>,
    place: &str,
) -> Result<Vec<(&'static str, Value<'static>)>, String> {
    match value {
        Value::Map(m) => m
            .iter()
            .map(|(k, v)| {
                k.text()
                    .map(|k| (k, v))
                    .ok_or_else(|| format!("{}: keys must be strings", place))
            })
            .collect(),
        _ => Err(format!("{}: expected a map", place)),
    }
}

/// Makes rules of a schema. What is not supported is an error, so that nobody believes it to be checked.
fn parse(schema: Value<'static>, definitions: &[&str], place: &str) -> Result<Schema, String> {
    let map = match schema {
        Value::Bool(true) => return Ok(vec![]),
        Value::Bool(false) => return Ok(vec![Rule::Never]),
        other => entries(other, place)?,
    };
    let sub = |v, key: &str| parse(v, definitions, &format!("{}.{}", place, key));
    let subs = |v, key: &str| {
        list(v, place, key)?
            .into_iter()
            .map(|s| sub(s, key))
            .collect::<Result<Vec<_>, _>>()
    };
    let mut rules = vec![];
    let (mut properties, mut others, mut first, mut rest) = (vec![], None, vec![], None);
    for (key, v) in map {
        let size = |v: Value| {
            v.int()
                .filter(|n| *n >= 0)
                .map(|n| n as usize)
                .ok_or_else(|| format!("{}.{} must be an integer", place, key))
        };
        let number = |v: Value<'static>| match compare(&v, &v) {
            Some(_) => Ok(v),
            None => Err(format!("{}.{} must be a number", place, key)),
        };
        rules.push(match key {
            "$schema" | "$id" | "$comment" | "$defs" | "title" | "description" | "default"
            | "examples" | "deprecated" | "readOnly" | "writeOnly" => continue,
            "type" => Rule::Types(types(v, place)?),
            "enum" => Rule::OneOfValues(list(v, place, key)?),
            "const" => Rule::OneOfValues(vec![v]),
            "minimum" => Rule::Limit(number(v)?, [Ordering::Greater, Ordering::Equal], "at least"),
            "maximum" => Rule::Limit(number(v)?, [Ordering::Less, Ordering::Equal], "at most"),
            "exclusiveMinimum" => Rule::Limit(number(v)?, [Ordering::Greater; 2], "greater than"),
            "exclusiveMaximum" => Rule::Limit(number(v)?, [Ordering::Less; 2], "less than"),
            "multipleOf" if compare(&v, &Value::Int(0)) == Some(Ordering::Greater) => {
                Rule::MultipleOf(v)
            }
            "minLength" => Rule::Length(letters, size(v)?, usize::MAX, "characters"),
            "maxLength" => Rule::Length(letters, 0, size(v)?, "characters"),
            "minItems" => Rule::Length(items, size(v)?, usize::MAX, "items"),
            "maxItems" => Rule::Length(items, 0, size(v)?, "items"),
            "minProperties" => Rule::Length(keys, size(v)?, usize::MAX, "keys"),
            "maxProperties" => Rule::Length(keys, 0, size(v)?, "keys"),
            "uniqueItems" if matches!(v, Value::Bool(true)) => Rule::Unique,
            "uniqueItems" if matches!(v, Value::Bool(false)) => continue,
            "required" => Rule::Required(texts(v, place, key)?),
            "allOf" => {
                let all = subs(v, key)?;
                let n = all.len();
                Rule::Some(all, n, n)
            }
            "anyOf" => Rule::Some(subs(v, key)?, 1, usize::MAX),
            "oneOf" => Rule::Some(subs(v, key)?, 1, 1),
            "not" => Rule::Some(vec![sub(v, key)?], 0, 0),
            "$ref" => {
                let name = v
                    .text()
                    .and_then(|r| r.strip_prefix("#/$defs/"))
                    .unwrap_or("");
                let n = definitions.iter().position(|d| *d == name);
                Rule::Reference(n.ok_or_else(|| {
                    format!(
                        "{}.$ref must be #/$defs/NAME, with NAME defined in the $defs of args or kwargs",
                        place
                    )
                })?)
            }
            "properties" => {
                for (name, s) in entries(v, place)? {
                    properties.push((name, sub(s, name)?));
                }
                continue;
            }
            "additionalProperties" => {
                others = Some(sub(v, key)?);
                continue;
            }
            "prefixItems" => {
                first = subs(v, key)?;
                continue;
            }
            "items" => {
                rest = Some(sub(v, key)?);
                continue;
            }
            _ => {
                return Err(format!(
                    "{}.{} is not supported, or has an invalid value",
                    place, key
                ))
            }
        });
    }
    if !properties.is_empty() || others.is_some() {
        rules.push(Rule::Properties(properties, others));
    }
    if !first.is_empty() || rest.is_some() {
        rules.push(Rule::Items(first, rest));
    }
    Ok(rules)
}

fn list(value: Value<'static>, place: &str, key: &str) -> Result<Vec<Value<'static>>, String> {
    match value {
        Value::List(l) if l.len() > 0 => Ok(l.iter().collect()),
        _ => Err(format!(
            "{}.{} must be a non-empty list",
            place, key
        )),
    }
}

fn texts(value: Value<'static>, place: &str, key: &str) -> Result<Vec<&'static str>, String> {
    match value {
        Value::List(l) => l
            .iter()
            .map(|v| {
                v.text()
                    .ok_or_else(|| format!("{}.{} must be a list of strings", place, key))
            })
            .collect(),
        _ => Err(format!("{}.{} must be a list of strings", place, key)),
    }
}

const TYPES: [&str; 7] = [
    "null", "boolean", "integer", "number", "string", "array", "object",
];

fn types(value: Value<'static>, place: &str) -> Result<Vec<&'static str>, String> {
    let all = match value {
        Value::Text(t) => vec![t],
        other => texts(other, place, "type")?,
    };
    match all.iter().find(|t| !TYPES.contains(t)) {
        Some(t) => Err(format!(
            "{}.type: unknown type {}; valid types are {}",
            place,
            t,
            TYPES.join(", ")
        )),
        None => Ok(all),
    }
}

fn is(value: &Value, name: &str) -> bool {
    match value {
        Value::Nil => name == "null",
        Value::Bool(_) => name == "boolean",
        Value::Int(_) | Value::Uint(_) => name == "integer" || name == "number",
        Value::Float(f) if !f.is_finite() => false, // a JSON client would get null
        Value::Float(f) => name == "number" || name == "integer" && f.fract() == 0.0,
        Value::Text(_) => name == "string",
        Value::List(_) => name == "array",
        Value::Map(_) => name == "object",
        Value::Bytes(_) => false, // JSON has none
    }
}

/// Whether a value satisfies a limit. Limits apply only to numbers, and NaN and the infinities satisfy none.
fn within(value: &Value, limit: &Value, allowed: &[Ordering]) -> bool {
    match value {
        Value::Float(f) if !f.is_finite() => false,
        _ => compare(value, limit).map_or(true, |order| allowed.contains(&order)),
    }
}

/// Compares two numbers. Anything else has no order.
fn compare(a: &Value, b: &Value) -> Option<Ordering> {
    let whole = |v: &Value| match v {
        Value::Int(n) => Some(i128::from(*n)),
        Value::Uint(n) => Some(i128::from(*n)),
        _ => None,
    };
    let float = |v: &Value| match v {
        Value::Float(f) => Some(*f),
        _ => whole(v).map(|n| n as f64),
    };
    match (whole(a), whole(b)) {
        (Some(a), Some(b)) => Some(a.cmp(&b)),
        _ => float(a)?.partial_cmp(&float(b)?),
    }
}

fn same(a: &Value, b: &Value) -> bool {
    match (a, b) {
        (Value::List(a), Value::List(b)) => {
            a.len() == b.len() && a.iter().zip(b.iter()).all(|(a, b)| same(&a, &b))
        }
        (Value::Map(x), Value::Map(y)) => {
            x.len() == y.len()
                && x.iter()
                    .all(|(k, v)| y.iter().any(|(l, w)| same(&k, &l) && same(&v, &w)))
        }
        (Value::Text(a), Value::Text(b)) => a == b,
        (Value::Bool(a), Value::Bool(b)) => a == b,
        (Value::Nil, Value::Nil) => true,
        _ => compare(a, b) == Some(Ordering::Equal),
    }
}

fn multiple(value: &Value, of: &Value) -> bool {
    match (value, of) {
        (Value::Int(a), Value::Int(b)) => a % b == 0,
        _ => {
            let float = |v: &Value| match v {
                Value::Int(n) => Some(*n as f64),
                Value::Uint(n) => Some(*n as f64),
                Value::Float(f) => Some(*f),
                _ => None,
            };
            match (float(value), float(of)) {
                (Some(a), Some(b)) => ((a / b).round() * b - a).abs() <= a.abs() * 1e-14, // 0.3 is a multiple of 0.1
                _ => true,
            }
        }
    }
}

fn letters(value: &Value) -> Option<usize> {
    value.text().map(|t| t.chars().count())
}

fn items(value: &Value) -> Option<usize> {
    match value {
        Value::List(l) => Some(l.len()),
        _ => None,
    }
}

fn keys(value: &Value) -> Option<usize> {
    match value {
        Value::Map(m) => Some(m.len()),
        _ => None,
    }
}

/// A value of a schema, for people.
fn shown(value: &Value) -> String {
    match value {
        Value::Nil => "null".into(),
        Value::Bool(b) => b.to_string(),
        Value::Int(n) => n.to_string(),
        Value::Uint(n) => n.to_string(),
        Value::Float(f) => f.to_string(),
        Value::Text(t) => format!("\"{}\"", t),
        _ => "the specified list or map".into(),
    }
}
