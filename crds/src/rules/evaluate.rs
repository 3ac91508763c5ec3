//! Evaluates the CEL rules where there is no API server.
//!
//! Parsing a rule is far slower than evaluating it. So each is parsed at most once, and only when
//! a resource has the field that it is about.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock, Mutex};

use kube_cel::KubeCelExt as _;
use kube_cel::cel::objects::Key;
use kube_cel::cel::{Context, Program, Value, to_value};
use serde::Serialize;

use super::{FieldError, Rule};

static FUNCTIONS: LazyLock<Context<'static>> = LazyLock::new(|| Context::default().with_all());
static PROGRAMS: Mutex<BTreeMap<&str, Arc<Program>>> = Mutex::new(BTreeMap::new());

/// The values of `self` and `oldSelf`.
pub(super) struct Scope {
    new: Value,
    is_update: bool,
    context: Context<'static>,
}

impl Scope {
    /// A typed value has its defaults, as an object in the API server has.
    pub(super) fn new<T: Serialize>(old: Option<&T>, new: &T) -> Self {
        let convert = |it| to_value(it).expect("a resource is made of strings, numbers and maps");
        let new = convert(new);
        let mut context = FUNCTIONS.new_inner_scope();
        context.add_variable_from_value("self", new.clone());
        if let Some(old) = old {
            context.add_variable_from_value("oldSelf", convert(old));
        }
        Self { new, is_update: old.is_some(), context }
    }

    pub(super) fn violations<'a>(
        &self,
        rules: impl IntoIterator<Item = &'a Rule>,
    ) -> Vec<FieldError> {
        rules.into_iter().filter(|rule| !self.satisfies(rule)).map(Rule::violation).collect()
    }

    fn satisfies(&self, rule: &Rule) -> bool {
        if (rule.is_for_updates() && !self.is_update) || self.lacks_guarded_field(rule.cel) {
            return true;
        }
        // The API server also rejects an object for which a rule fails to evaluate.
        program(rule.cel).execute(&self.context) == Ok(Value::Bool(true))
    }

    /// Whether the rule starts with terms of the form `!has(self.FIELD) ||`, and one of them is true.
    /// A conditional after such terms needs parentheses, because `?` binds less tightly than `||`.
    fn lacks_guarded_field(&self, cel: &str) -> bool {
        let mut guarded = cel.split(" || ").map_while(|term| {
            let (path, rest) = term.strip_prefix("!has(self.")?.split_once(')')?;
            rest.is_empty().then_some(path)
        });
        guarded.any(|path| path.split('.').try_fold(&self.new, field).is_none())
    }
}

fn field<'a>(object: &'a Value, name: &str) -> Option<&'a Value> {
    let Value::Map(fields) = object else { return None };
    fields.get(&Key::from(name))
}

fn program(cel: &'static str) -> Arc<Program> {
    let mut programs = PROGRAMS.lock().expect("parsing does not panic");
    let program = programs.entry(cel).or_insert_with(|| {
        // Only the rules of a CRD must escape this reserved word.
        let source = cel.replace("__namespace__", "namespace");
        Arc::new(Program::compile(&source).expect("the tests evaluate every rule"))
    });
    Arc::clone(program)
}
