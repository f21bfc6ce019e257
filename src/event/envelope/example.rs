use quick_xml::escape::escape;
use serde_json::{Value, json};
use url::form_urlencoded::Serializer;

use super::selector::{Field, Selector};
use super::settings::{Preset, Settings};
use crate::event::body::Format;

impl Settings {
    pub fn example(&self, event_type: &str, mut payload: Value) -> String {
        let layout = self.layout(event_type);
        let included = self
            .include
            .iter()
            .filter_map(|(name, field)| Some((field, payload.as_object_mut()?.remove(name)?)));
        let included: Vec<_> = included.collect();
        let (mut own, mut enclosing) = (json!({}), json!({}));
        let mut put = |field: &Field, value: Value| {
            field.pointer.put(if field.is_enclosing { &mut enclosing } else { &mut own }, value);
        };
        put(&layout.payload, payload);
        included.into_iter().for_each(|(field, value)| put(field, value));
        for field in layout.event_id.0.iter().filter_map(Selector::field) {
            put(field, "evt-1".into());
        }
        let selectors = &self.event_type.0;
        for (selector, part) in selectors.iter().zip(event_type.splitn(selectors.len(), '.')) {
            if let Some(field) = selector.field() {
                put(field, part.into());
            }
        }
        if let (Preset::CloudEvents, Some(own)) = (self.preset, own.as_object_mut()) {
            own.insert("specversion".into(), "1.0".into());
        }
        match &self.split {
            Some(array) => array.put(&mut enclosing, json!([own])),
            None => enclosing = own,
        }
        match self.format {
            Format::Json => enclosing.to_string(),
            Format::Xml => xml("xml", &enclosing),
            Format::Form => {
                let fields = enclosing.as_object().into_iter().flatten();
                let pairs = fields.map(|(name, value)| (name, text(value)));
                Serializer::new(String::new()).extend_pairs(pairs).finish()
            }
        }
    }
}

fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

fn xml(name: &str, value: &Value) -> String {
    let (mut attributes, mut content) = (String::new(), String::new());
    match value {
        Value::Array(values) => return values.iter().map(|value| xml(name, value)).collect(),
        Value::Object(fields) => {
            for (name, value) in fields {
                match name.strip_prefix('@') {
                    Some(name) => attributes += &format!(" {name}=\"{}\"", escape(text(value))),
                    None if name == "#text" => content += &escape(text(value)),
                    None => content += &xml(name, value),
                }
            }
        }
        scalar => content += &escape(text(scalar)),
    }
    format!("<{name}{attributes}>{content}</{name}>")
}
