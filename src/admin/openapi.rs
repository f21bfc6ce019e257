//! Generates the OpenAPI 3.1 document from the route table and the response types.

use schemars::SchemaGenerator;
use schemars::generate::SchemaSettings;
use serde_json::{Value, json};

use super::params::{Param, SchemaFn};
use super::response::ErrorBody;
use crate::ops::json::HeldExport;

pub const JSON: &str = "application/json";
pub const TEXT: &str = "text/plain";

const ERRORS: [(u16, &str); 7] = [
    (400, "A parameter is missing or invalid. Nothing was changed."),
    (401, "The token is missing or invalid."),
    (403, "The operator token is required, or this Host header requires `admin.token` to be set."),
    (404, "The object does not exist, or no longer exists."),
    (413, "The form exceeds 4 MiB."),
    (429, "This client sent too many invalid tokens. Retry in a few seconds."),
    (503, "The service is starting or not ready, or the database is unavailable."),
];

pub struct Operation {
    pub path: &'static str,
    pub is_post: bool,
    /// The `operationId`. A route without one is left out of the document.
    pub id: Option<&'static str>,
    pub summary: &'static str,
    pub description: Option<&'static str>,
    /// The form fields of a POST, or the path and query parameters of a GET.
    pub params: &'static [Param],
    /// The media type and schema of a 200 response.
    pub success: (&'static str, SchemaFn),
    pub errors: &'static [u16],
}

pub fn document(operations: impl Iterator<Item = Operation>) -> Value {
    let mut settings = SchemaSettings::draft2020_12().for_serialize();
    settings.definitions_path = "/components/schemas".into();
    let mut generator = settings.into_generator();
    // OpenAPI 3.1 cannot describe the lines of a JSON Lines body, so no route refers to this type.
    generator.subschema_for::<HeldExport>();
    let mut paths = json!({});
    for operation in operations.filter(|operation| operation.id.is_some()) {
        let method = if operation.is_post { "post" } else { "get" };
        paths[operation.path][method] = operation.describe(&mut generator);
    }
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "hapax",
            "version": "1",
            "description": "The data and actions of the admin UI. Send `Accept: application/json`, \
                or most routes return HTML. Later versions may add fields to responses.",
        },
        "security": [{ "token": [] }],
        "paths": paths,
        "components": {
            "securitySchemes": { "token": {
                "type": "http",
                "scheme": "bearer",
                "description": "GET needs `admin.token` if set. POST needs `admin.operator_token`.",
            } },
            "schemas": generator.take_definitions(true),
        },
    })
}

impl Operation {
    fn describe(&self, generator: &mut SchemaGenerator) -> Value {
        let mut operation = json!({
            "operationId": self.id,
            "summary": self.summary,
            "responses": self.responses(generator),
        });
        if let Some(description) = self.description {
            operation["description"] = description.into();
        }
        if !self.errors.contains(&401) {
            operation["security"] = json!([{}, { "token": [] }]);
        }
        if self.is_post {
            operation["requestBody"] = self.request_body(generator);
        } else {
            operation["parameters"] = self.parameters(generator);
        }
        operation
    }

    fn parameters(&self, generator: &mut SchemaGenerator) -> Value {
        let describe = |param: &Param| {
            let is_in_path = self.path.contains(&format!("{{{}}}", param.name));
            json!({
                "name": param.name,
                "in": if is_in_path { "path" } else { "query" },
                "required": param.is_required,
                "description": param.description,
                "schema": (param.schema)(generator),
            })
        };
        self.params.iter().map(describe).collect()
    }

    fn request_body(&self, generator: &mut SchemaGenerator) -> Value {
        let required = self.params.iter().filter(|param| param.is_required);
        let required: Value = required.map(|param| param.name).collect();
        let mut schema = json!({ "type": "object", "required": required });
        for param in self.params {
            let property = &mut schema["properties"][param.name];
            *property = (param.schema)(generator).into();
            property["description"] = param.description.into();
        }
        let content = json!({ "application/x-www-form-urlencoded": { "schema": schema } });
        json!({ "required": true, "content": content })
    }

    fn responses(&self, generator: &mut SchemaGenerator) -> Value {
        let (media_type, schema) = self.success;
        let content = json!({ media_type: { "schema": schema(generator) } });
        let mut responses = json!({ "200": { "description": "OK.", "content": content } });
        let content = json!({
            JSON: { "schema": generator.subschema_for::<ErrorBody>() },
            TEXT: { "schema": { "type": "string" } },
        });
        for (status, description) in ERRORS.iter().filter(|(code, _)| self.errors.contains(code)) {
            responses[status.to_string()] =
                json!({ "description": description, "content": content });
        }
        if let Some(response) = responses.get_mut("401") {
            let header = json!({ "required": true, "schema": { "const": "Bearer" } });
            response["headers"] = json!({ "WWW-Authenticate": header });
        }
        responses
    }
}
