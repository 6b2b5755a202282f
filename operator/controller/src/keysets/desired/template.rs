//! Renders the templates of a key set. CPU and memory of a template are limited, because all tenants share one operator.

use std::collections::BTreeMap;
use std::io::{self, Write};

use bytes::Bytes;
use minijinja::{Environment, ErrorKind, UndefinedBehavior, Value};

use super::budget::{BudgetExceeded, Reservation};

/// How much work one template may do, in minijinja's unit "fuel". One instruction costs one unit. Creating 64 bytes of data
/// also costs one unit. So all values of a template, including intermediate ones, need at most about 6 MiB.
const FUEL: u64 = 100_000;

/// Renders the templates of one set. An undeclared variable is an error. Values are not escaped.
pub struct Renderer<'a> {
    environment: Environment<'static>,
    /// Whether each declared variable has a value.
    has_value: BTreeMap<&'a str, bool>,
    values: Value,
}

/// Why a template was not rendered.
#[derive(Debug, PartialEq, Eq)]
pub enum TemplateError {
    /// The source of a variable is missing. `DesiredKeys::missing` has the message.
    SourceMissing,
    /// The template has an error. The message contains no values of variables, because a variable may come from a Secret.
    Invalid(String),
    /// The set exceeds a memory limit.
    BudgetExceeded(BudgetExceeded),
}

impl<'a> Renderer<'a> {
    /// In `variables`, `None` marks a declared variable that has no value, for example because its source is missing.
    pub fn new(variables: BTreeMap<&'a str, Option<Value>>) -> Renderer<'a> {
        let mut environment = Environment::new();
        environment.set_undefined_behavior(UndefinedBehavior::Strict);
        environment.set_auto_escape_callback(|_| minijinja::AutoEscape::None);
        environment.set_fuel(Some(FUEL));
        let has_value = variables.iter();
        let has_value = has_value.map(|(name, value)| (*name, value.is_some()));
        let has_value = has_value.collect();
        let values = variables.into_iter();
        let values = values.filter_map(|(name, value)| Some((name, value?)));
        Renderer {
            environment,
            has_value,
            values: Value::from_pairs(values),
        }
    }

    /// Renders a template, and counts the bytes of the output in `reservation`. The rendering stops when a limit is exceeded.
    pub fn render(
        &self,
        template: &str,
        reservation: &mut Reservation,
    ) -> Result<Bytes, TemplateError> {
        let invalid = |error: minijinja::Error| TemplateError::Invalid(describe(&error));
        let template = self.environment.template_from_str(template);
        let template = template.map_err(invalid)?;
        let mut names: Vec<String> = template.undeclared_variables(false).into_iter().collect();
        names.sort();
        for name in names {
            match self.has_value.get(name.as_str()) {
                Some(true) => {}
                Some(false) => return Err(TemplateError::SourceMissing),
                None if self.environment.globals().any(|(global, _)| global == name) => {}
                None => {
                    return Err(TemplateError::Invalid(format!(
                        "the variable {name} is not in spec.variables"
                    )));
                }
            }
        }
        let mut output = Output {
            reservation,
            bytes: Vec::new(),
            exceeded: None,
        };
        let rendered = template.render_captured_to(self.values.clone(), &mut output);
        let rendered = rendered.map(drop).map_err(invalid);
        match output.exceeded {
            Some(exceeded) => Err(TemplateError::BudgetExceeded(exceeded)),
            // A boxed slice has no spare capacity, so it needs only the counted memory.
            None => rendered.map(|()| Bytes::from(output.bytes.into_boxed_slice())),
        }
    }
}

/// The output of a template. Counts its bytes.
struct Output<'a> {
    reservation: &'a mut Reservation,
    bytes: Vec<u8>,
    exceeded: Option<BudgetExceeded>,
}

impl Write for Output<'_> {
    fn write(&mut self, more: &[u8]) -> io::Result<usize> {
        if let Err(exceeded) = self.reservation.add_value(more.len()) {
            self.exceeded = Some(exceeded);
            return Err(io::ErrorKind::OutOfMemory.into());
        }
        self.bytes.extend_from_slice(more);
        Ok(more.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The message for an error. It includes minijinja's details only if they cannot contain the value of a variable.
fn describe(error: &minijinja::Error) -> String {
    let line = error.line().map(|line| format!(" in line {line}"));
    let line = line.unwrap_or_default();
    let detail = match error.kind() {
        ErrorKind::SyntaxError | ErrorKind::UnknownFilter | ErrorKind::UnknownFunction => {
            error.detail()
        }
        _ => None,
    };
    match detail {
        Some(detail) => format!("{}{line}: {detail}", error.kind()),
        None => format!("{}{line}", error.kind()),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::super::budget::Budget;
    use super::*;

    fn render(template: &str) -> Result<String, TemplateError> {
        let variables = [
            ("host", Some(Value::from("a<b"))),
            ("secret", Some(Value::from("s3cret"))),
            ("no_value", None),
        ];
        let mut reservation = Arc::new(Budget::default()).reserve("n");
        let rendered = Renderer::new(variables.into()).render(template, &mut reservation);
        rendered.map(|text| String::from_utf8(text.into()).unwrap())
    }

    fn error_message(template: &str) -> String {
        match render(template) {
            Err(TemplateError::Invalid(message)) => message,
            other => panic!("{template} gave {other:?}"),
        }
    }

    #[test]
    fn variables_are_not_escaped() {
        assert_eq!(render("{{ host }}:2379").unwrap(), "a<b:2379");
        assert_eq!(
            render("{% if host %}{{ host | upper }}{% endif %}").unwrap(),
            "A<B"
        );
        assert_eq!(
            render("{% for i in range(2) %}{{ i }}{% endfor %}").unwrap(),
            "01"
        );
    }

    #[test]
    fn error_messages_contain_no_values() {
        assert!(error_message("{{ port }}").contains("variable port"));
        assert!(error_message("{{ host").contains("syntax error"));
        assert!(error_message("{{ host | nosuch }}").contains("nosuch"));
        let message = error_message("{{ secret | int }}");
        assert!(!message.contains("s3cret"), "{message}");
        assert_eq!(render("{{ no_value }}"), Err(TemplateError::SourceMissing));
    }

    #[test]
    fn the_cost_of_a_template_is_limited() {
        let doubling = "{% set x = 'aaaaaaaa' %}".to_owned() + &"{% set x = x ~ x %}".repeat(40);
        assert!(error_message(&format!("{doubling}{{{{ x }}}}")).contains("fuel"));
        assert!(
            error_message(
                "{% for i in range(100000) %}{% for j in range(100000) %}x{% endfor %}{% endfor %}"
            )
            .contains("fuel")
        );
        assert!(error_message("{{ 'a' * 90000000 }}").contains("fuel"));
    }
}
