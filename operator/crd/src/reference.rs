//! Generates the reference of all kinds for users, `docs/en/reference.md` and
//! `docs/zh/reference.md`. `make crds` writes the pages. The descriptions come from the fields' doc
//! comments, and their translations from `reference/chinese.txt`.

use serde_json::Value;

use crate::definitions;

/// Fields with types of Kubernetes. Their nested fields are not listed, because Kubernetes' own
/// reference describes them.
const KUBERNETES_FIELDS: [&str; 7] = [
    "clients",
    "conditions",
    "env",
    "imagePullSecrets",
    "nodeAffinity",
    "resources",
    "tolerations",
];

/// All fields named `s3` have the same type. The page lists its fields only at this path, and links
/// there from the others.
const FIRST_BUCKET: &str = "spec.bootstrap.restore.s3";

/// Descriptions, each with its Chinese translation on the next line, separated by empty lines.
const CHINESE_TEXTS: &str = include_str!("reference/chinese.txt");

/// Texts of a page in one language.
struct Language {
    /// Title and introduction.
    introduction: &'static str,
    /// Header of a table.
    head: &'static str,
    /// The word that marks a required field.
    required: &'static str,
    /// The words before a link to [`FIRST_BUCKET`].
    same_fields: &'static str,
    /// Translations in the format of [`CHINESE_TEXTS`]; a description without one stays in English.
    texts: &'static str,
}

const ENGLISH: Language = Language {
    introduction: "# Reference of the custom resources

[中文](../zh/reference.md)

<!-- Generated from operator/crd by `make crds`. -->
All custom resources belong to `metastore.io/v1beta1`; [`v1alpha1`](compatibility.md#later-versions) has the same fields. The default
of a field follows `=`. `kubectl explain metastorecluster.spec` shows the same descriptions, and the limits of values.
[Operator](operator.md) explains how to use the resources, and [reasons and actions](status.md) the names in their conditions and events.
",
    head: "| field | value | |",
    required: "required",
    same_fields: "with the fields of",
    texts: "",
};

const CHINESE: Language = Language {
    introduction: "# 对象参考

[English](../en/reference.md)

<!-- Generated from operator/crd by `make crds`. -->
所有对象都属于 `metastore.io/v1beta1`；[`v1alpha1`](compatibility.md#后续版本) 的字段完全相同。`=` 后面是不填写时的默认值。
`kubectl explain metastorecluster.spec` 用英文给出同样的说明，还有取值范围。用法见 [operator](operator.md)，状况和事件中的名称见[原因与动作](status.md)。
",
    head: "| 字段 | 取值 | |",
    required: "必填",
    same_fields: "字段同",
    texts: CHINESE_TEXTS,
};

/// Returns the pages, by their paths in the project.
pub fn reference() -> Vec<(&'static str, String)> {
    vec![
        ("docs/en/reference.md", page(&ENGLISH)),
        ("docs/zh/reference.md", page(&CHINESE)),
    ]
}

fn page(language: &Language) -> String {
    let mut page = language.introduction.to_owned();
    for (_, definition) in definitions() {
        let spec = &definition["spec"];
        let kind = spec["names"]["kind"].as_str().unwrap_or_default();
        let schema = &spec["versions"][0]["schema"]["openAPIV3Schema"];
        let description = description(schema, language);
        let table_header = language.head;
        page += &format!("\n## {kind}\n\n{description}\n\n{table_header}\n|---|---|---|\n");
        for part in ["spec", "status"] {
            add_fields(&mut page, part, &schema["properties"][part], language);
        }
    }
    page
}

/// Adds a row for each field of an object, and for its nested fields.
fn add_fields(page: &mut String, path: &str, object: &Value, language: &Language) {
    let required = object["required"].as_array();
    for (name, field) in object["properties"].as_object().into_iter().flatten() {
        let path = format!("{path}.{name}");
        let is_required =
            required.is_some_and(|names| names.iter().any(|required_name| required_name == name));
        let required = if is_required {
            format!(", {}", language.required)
        } else {
            String::new()
        };

        let mut value = value(field);
        let is_repeated = name == "s3" && path != FIRST_BUCKET;
        if is_repeated {
            let text = language.same_fields;
            value += &format!(", {text} [`{FIRST_BUCKET}`](#metastorecluster)");
        }
        let description = description(field, language);
        *page += &format!("| `{path}` | {value}{required} | {description} |\n");

        if is_repeated || KUBERNETES_FIELDS.contains(&name.as_str()) {
            continue;
        }
        match &field["items"] {
            Value::Null => add_fields(page, &path, field, language),
            item => add_fields(page, &format!("{path}[]"), item, language),
        }
    }
}

/// Returns the type of a field and its default.
fn value(field: &Value) -> String {
    let options = field["enum"].as_array().into_iter().flatten();
    let options: Vec<_> = options.map(code_span).collect();
    let values = match (field["format"].as_str(), field["type"].as_str()) {
        _ if !options.is_empty() => options.join(", "),
        (Some("date-time"), _) => "time".to_owned(),
        (_, type_) => type_.unwrap_or("any").to_owned(),
    };
    match &field["default"] {
        // The defaults of an object are listed at its fields.
        Value::Null | Value::Object(_) => values,
        default => format!("{values} = {}", code_span(default)),
    }
}

fn code_span(value: &Value) -> String {
    match value.as_str() {
        Some("") => "`\"\"`".to_owned(),
        Some(text) => format!("`{text}`"),
        None => format!("`{value}`"),
    }
}

/// Returns the description of a field in this language, as the text of a table's cell.
fn description(schema: &Value, language: &Language) -> String {
    let text = schema["description"].as_str().unwrap_or_default();
    let text = text.replace('\n', " ");
    let translation = pairs(language.texts).find(|(english, _)| *english == text);
    let translated = translation.map_or(text.as_str(), |(_, translated)| translated);
    translated.replace('|', "\\|")
}

/// Returns each English description in `texts` with its translation.
fn pairs(texts: &str) -> impl Iterator<Item = (&str, &str)> {
    let parts = texts.split("\n\n");
    parts.filter_map(|part| part.trim().split_once('\n'))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the descriptions of fields and kinds.
    fn descriptions(page: &str) -> impl Iterator<Item = &str> {
        let kinds = page.lines().skip_while(|line| !line.starts_with("## "));
        let texts = kinds.filter(|line| !line.starts_with("## ") && !line.starts_with("|--"));
        texts.filter_map(|line| match line.strip_prefix("| ") {
            Some(row) => row.trim_end_matches(" |").splitn(3, " | ").nth(2),
            None => Some(line),
        })
    }

    #[test]
    fn every_description_has_exactly_one_translation() {
        let is_chinese = |text: &str| {
            text.chars()
                .any(|character| ('\u{4e00}'..='\u{9fff}').contains(&character))
        };
        let (english, chinese) = (page(&ENGLISH), page(&CHINESE));
        let missing: Vec<_> = descriptions(&chinese)
            .filter(|text| !text.is_empty() && !is_chinese(text))
            .collect();
        assert!(missing.is_empty(), "add to chinese.txt: {missing:#?}");
        let unused: Vec<_> = pairs(CHINESE_TEXTS)
            .filter(|(text, _)| {
                !descriptions(&english).any(|description| description == text.replace('|', "\\|"))
            })
            .collect();
        assert!(unused.is_empty(), "no field says so any more: {unused:#?}");
    }
}
