//! Generates `deploy/hapax.schema.json`. Run the tests with `UPDATE_SNAPSHOTS=1` to rewrite it.

use schemars::Schema;
use schemars::generate::SchemaSettings;
use schemars::transform::transform_subschemas;
use serde_json::{Value, json};

use super::document::Document;
use super::file::ConfigFile;

const VARIABLE: &str = r"\$\{[^}]+\}";

fn generate() -> Schema {
    // Editors ignore a description beside a `$ref`.
    let settings = SchemaSettings::draft07().with(|settings| settings.inline_subschemas = true);
    let mut schema = settings.into_generator().into_root_schema_for::<ConfigFile>();
    for (key, property) in schema.get_mut("properties").unwrap().as_object_mut().unwrap() {
        adapt(property.try_into().unwrap(), key != "applier");
    }
    schema
}

fn adapt(schema: &mut Schema, is_interpolated: bool) {
    remove_null(schema);
    transform_subschemas(&mut |child: &mut Schema| adapt(child, is_interpolated), schema);
    // Formats such as `uint32` are not standard.
    schema.remove("format");
    complete_description(schema);
    if is_interpolated {
        allow_variables(schema);
    }
}

/// TOML has no null; an `Option` is a key that may be omitted.
fn remove_null(schema: &mut Schema) {
    let Some(object) = schema.as_object_mut() else { return };
    object.retain(|_, value| !value.is_null());
    if let Some(Value::Array(types)) = object.get("type") {
        object["type"] = types[0].clone();
    }
    if let Some([Value::Object(inner), null]) =
        object.get("anyOf").and_then(Value::as_array).cloned().as_deref()
        && null["type"] == "null"
    {
        object.remove("anyOf");
        *object = inner.clone().into_iter().chain(object.clone()).collect();
    }
}

/// Appends the range (from `$comment`) and the default: some editors show only the description.
fn complete_description(schema: &mut Schema) {
    let range = schema.remove("$comment").map(|range| format!(" {}", range.as_str().unwrap()));
    let default = schema.get("default").map(|default| format!(" Default: {default}."));
    if let Some(Value::String(text)) = schema.get_mut("description") {
        *text = text.replace('\n', " ");
        text.extend(range.into_iter().chain(default));
    }
}

/// Exempts strings that contain `${…}` from the constraints on their final value.
fn allow_variables(schema: &mut Schema) {
    let variable = json!({"type": "string", "pattern": VARIABLE});
    if let Some(Value::String(pattern)) = schema.get_mut("pattern") {
        *pattern += &format!("|{VARIABLE}");
    }
    for keyword in ["enum", "maxLength"] {
        if let Some(constraint) = schema.remove(keyword) {
            schema.insert("anyOf".into(), json!([{keyword: constraint}, variable]));
        }
    }
    if let Some(Value::Array(variants)) = schema.get_mut("oneOf")
        && variants[0]["const"].is_string()
    {
        variants.push(variable);
    }
}

#[test]
fn snapshot_is_current() {
    let path = "deploy/hapax.schema.json";
    let generated = serde_json::to_string_pretty(&generate()).unwrap() + "\n";
    if std::env::var("UPDATE_SNAPSHOTS").as_deref() == Ok("1") {
        std::fs::write(path, &generated).unwrap();
    }
    let snapshot = std::fs::read_to_string(path).unwrap();
    assert!(snapshot == generated, "{path} is out of date; rerun with UPDATE_SNAPSHOTS=1");
}

#[test]
fn top_level_keys_match_the_parser() {
    let mut document = Document::parse("hapax.toml".as_ref(), "").unwrap();
    ConfigFile::read(&mut document, Vec::new());
    document.known.sort_unstable();
    let schema = generate().to_value();
    assert_eq!(Vec::from_iter(schema["properties"].as_object().unwrap().keys()), document.known);
}
