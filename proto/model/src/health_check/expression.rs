//! Compiles and evaluates CEL with limits on the available functions, nesting depth, loop steps and allocation.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};

use cel::common::ast::{CallExpr, ComprehensionExpr, EntryExpr, Expr, LiteralValue, operators};
use cel::common::types::CelBool;
use cel::common::value::Val;
use cel::parser::Parser;
use cel::{Context, Env, ExecutionError, IdedExpr, Value};
use serde_json::Value as Json;

use super::value;
use crate::limits;

/// The variable that contains the object being checked.
const OBJECT: &str = "object";
/// Called before each loop iteration. The `@` keeps expressions from calling it.
const STEP: &str = "@step";
/// Replaces `+` so that its allocations are counted. The `@` keeps expressions from calling it.
const ADD: &str = "@add";
/// The allowed functions, in addition to operators and the macros `has`, `all`, `exists`, `exists_one`, `map` and
/// `filter`.
const FUNCTIONS: [&str; 11] =
    ["bool", "contains", "double", "dyn", "endsWith", "int", "size", "startsWith", "string", "type", "uint"];
/// Types that may be named.
const TYPES: [&str; 10] = ["bool", "bytes", "double", "int", "list", "map", "null_type", "string", "type", "uint"];
/// CEL runs on a stack of its own. In a debug build, it would overflow a thread's stack within the nesting limit.
const STACK_BYTES: usize = 32 * 1024 * 1024;

static ENVIRONMENT: LazyLock<Arc<Env>> = LazyLock::new(|| Arc::new(Env::stdlib()));

/// A CEL expression over `object`.
#[derive(Clone, Debug)]
pub struct Expression {
    root: IdedExpr,
    /// The source text. Errors mention a key only if it occurs here, so they never reveal object content.
    text: String,
}

/// A compile error. Messages are worded to follow the name of the field that contains the expression.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidExpression {
    #[error("is {0} bytes long, but the limit is {max}; shorten it", max = limits::HEALTH_EXPRESSION_BYTES_MAX)]
    TooLong(usize),
    #[error("is nested more than {max} levels deep; simplify it", max = limits::HEALTH_EXPRESSION_DEPTH_MAX)]
    TooDeep,
    #[error("is not valid CEL: {0}")]
    Syntax(String),
    #[error("uses unknown variable {0:?}; only `object` is available")]
    Unknown(String),
    #[error("calls unknown function {0:?}; available functions: {known}", known = FUNCTIONS.join(", "))]
    UnknownFunction(String),
    #[error("constructs unknown type {0:?}")]
    UnknownType(String),
    #[error("does not evaluate to a boolean; add a comparison")]
    NotBoolean,
    #[error("does not evaluate to a string, number or boolean; select one item")]
    NotScalar,
}

/// An evaluation error. It may quote the expression, but never object content.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EvaluationError {
    #[error("exceeded the limit of {max} loop steps", max = limits::HEALTH_STEPS_MAX)]
    TooManySteps,
    #[error("concatenated more than {max} bytes of strings and lists", max = limits::HEALTH_CONCAT_BYTES_MAX)]
    AllocationLimit,
    #[error("result is not a boolean")]
    NotBoolean,
    #[error("result is not a string, finite number or boolean")]
    NotScalar,
    #[error("field {0:?} does not exist")]
    NoField(String),
    /// A value has the wrong type or is out of range.
    #[error("{0}")]
    InvalidOperand(&'static str),
}

impl Expression {
    /// Compiles a condition.
    pub fn compile(text: &str) -> Result<Self, InvalidExpression> {
        let parsed = Self::parse(text)?;
        match &parsed.root.expr {
            Expr::Literal(LiteralValue::Boolean(_)) => Ok(parsed),
            Expr::List(_) | Expr::Map(_) | Expr::Literal(_) => Err(InvalidExpression::NotBoolean),
            _ => Ok(parsed),
        }
    }

    pub fn compile_scalar(text: &str) -> Result<Self, InvalidExpression> {
        let parsed = Self::parse(text)?;
        if matches!(parsed.root.expr, Expr::List(_) | Expr::Map(_)) {
            Err(InvalidExpression::NotScalar)
        } else {
            Ok(parsed)
        }
    }

    fn parse(text: &str) -> Result<Self, InvalidExpression> {
        if text.len() > limits::HEALTH_EXPRESSION_BYTES_MAX {
            return Err(InvalidExpression::TooLong(text.len()));
        }
        check_nesting(text)?;
        // The parser is third-party code and its input is untrusted.
        let parsed = std::panic::catch_unwind(|| {
            stacker::grow(STACK_BYTES, || {
                Parser::default().max_recursion_depth(limits::HEALTH_EXPRESSION_DEPTH_MAX as u16).parse(text)
            })
        });
        let mut root = match parsed {
            Ok(Ok(root)) => root,
            Ok(Err(errors)) => {
                let first = errors.errors.first().map(|error| format!("column {}: {}", error.pos.1 + 1, error.msg));
                return Err(InvalidExpression::Syntax(first.unwrap_or_else(|| "syntax error".into())));
            }
            Err(_) => return Err(InvalidExpression::Syntax("syntax error".into())),
        };
        prepare(&mut root, limits::HEALTH_EXPRESSION_DEPTH_MAX, &mut vec![OBJECT.to_owned()])?;
        Ok(Self { root, text: text.to_owned() })
    }

    /// Evaluates a condition against an object.
    pub fn evaluate(&self, object: &Json) -> Result<bool, EvaluationError> {
        let result = self.resolve(object, |value| value.downcast_ref::<CelBool>().map(|value| *value.inner()))?;
        result.ok_or(EvaluationError::NotBoolean)
    }

    /// Returns a string as it is, and a number or boolean as text.
    pub fn evaluate_scalar(&self, object: &Json) -> Result<String, EvaluationError> {
        self.resolve(object, value::scalar_text)?.ok_or(EvaluationError::NotScalar)
    }

    /// The map keys that the expression can look up, at any depth. `None` if it computes one.
    #[must_use]
    pub fn keys(&self) -> Option<BTreeSet<&str>> {
        let (mut keys, mut rest) = (BTreeSet::new(), vec![&self.root]);
        while let Some(node) = rest.pop() {
            match &node.expr {
                Expr::Literal(LiteralValue::String(text)) => keys.extend([text.inner()]),
                Expr::Select(select) => {
                    keys.insert(select.field.as_str());
                    rest.push(&select.operand);
                }
                Expr::Call(call) => {
                    if call.func_name == operators::INDEX && !matches!(call.args.last()?.expr, Expr::Literal(_)) {
                        return None;
                    }
                    rest.extend(call.args.iter().chain(call.target.as_deref()));
                }
                Expr::List(list) => rest.extend(&list.elements),
                Expr::Map(map) => {
                    for entry in &map.entries {
                        let EntryExpr::MapEntry(entry) = &entry.expr else { return None };
                        rest.extend([&entry.key, &entry.value]);
                    }
                }
                Expr::Comprehension(item) => rest.extend([&item.iter_range, &item.loop_cond, &item.loop_step]),
                Expr::Unspecified | Expr::Literal(_) | Expr::Ident(_) | Expr::Struct(_) => {}
            }
        }
        Some(keys)
    }

    fn resolve<T>(&self, object: &Json, convert: fn(&dyn Val) -> T) -> Result<T, EvaluationError> {
        // One step may read the whole object, so larger objects get fewer steps.
        let steps = (limits::HEALTH_WORK_BYTES_MAX / value::bytes(object).max(1)).min(limits::HEALTH_STEPS_MAX);
        let left = Arc::new(AtomicUsize::new(steps));
        let bytes_left = Arc::new(AtomicUsize::new(limits::HEALTH_CONCAT_BYTES_MAX));
        let mut context = Context::with_env(Arc::clone(&ENVIRONMENT));
        let steps = Arc::clone(&left);
        let step =
            move || take(&steps, 1).ok_or_else(|| ExecutionError::function_error(STEP, "too many")).map(|()| true);
        let (byte_budget, steps) = (Arc::clone(&bytes_left), Arc::clone(&left));
        let add = move |item: Value, other: Value| {
            if take(&byte_budget, length(&item) + length(&other)).is_none() {
                // Even if an operator swallows this error, the next step fails.
                byte_budget.store(0, Ordering::Relaxed);
                steps.store(0, Ordering::Relaxed);
                return Err(ExecutionError::function_error(ADD, "too much"));
            }
            item + other
        };
        // Registration cannot fail, because no other function has these names.
        let _ = context.add_function(STEP, step);
        let _ = context.add_function(ADD, add);
        context.add_variable_as_val(OBJECT, value::of(object));
        let result = stacker::grow(STACK_BYTES, || Value::resolve_val(&self.root, &context));
        // `||` and `&&` can swallow errors, so check the budgets directly.
        if bytes_left.load(Ordering::Relaxed) == 0 {
            return Err(EvaluationError::AllocationLimit);
        }
        if left.load(Ordering::Relaxed) == 0 {
            return Err(EvaluationError::TooManySteps);
        }
        match result {
            Ok(value) => Ok(convert(value.as_ref())),
            Err(error) => Err(self.explain(&error)),
        }
    }

    /// Converts an error without revealing object content.
    fn explain(&self, error: &ExecutionError) -> EvaluationError {
        match error {
            ExecutionError::NoSuchKey(key) if self.text.contains(key.as_str()) => {
                EvaluationError::NoField(key.as_ref().clone())
            }
            ExecutionError::NoSuchKey(_) => EvaluationError::InvalidOperand("map key does not exist"),
            ExecutionError::IndexOutOfBounds(_) => EvaluationError::InvalidOperand("index out of bounds"),
            ExecutionError::DivisionByZero(_) | ExecutionError::RemainderByZero(_) => {
                EvaluationError::InvalidOperand("division by zero")
            }
            ExecutionError::Overflow(..) => EvaluationError::InvalidOperand("numeric overflow"),
            _ => EvaluationError::InvalidOperand("a value has an unexpected type"),
        }
    }
}

/// Subtracts `amount` from a budget; `None` if too little is left.
fn take(left: &AtomicUsize, amount: usize) -> Option<()> {
    left.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(amount)).ok().map(drop)
}

/// The number of bytes that `+` copies for a value; 0 for numbers.
fn length(value: &Value) -> usize {
    match value {
        Value::String(text) => text.len(),
        Value::Bytes(bytes) => bytes.len(),
        Value::List(items) => items.iter().map(|item| size_of::<Value>() + length(item)).sum(),
        Value::Map(map) => map.map.values().map(|item| 2 * size_of::<Value>() + length(item)).sum(),
        _ => 0,
    }
}

/// Limits bracket depth before the recursive parser sees the text.
fn check_nesting(text: &str) -> Result<(), InvalidExpression> {
    let mut depth = 0_usize;
    for item in text.bytes() {
        match item {
            b'(' | b'[' | b'{' => depth += 1,
            b')' | b']' | b'}' => depth = depth.saturating_sub(1),
            _ => {}
        }
        if depth > limits::HEALTH_EXPRESSION_DEPTH_MAX {
            return Err(InvalidExpression::TooDeep);
        }
    }
    Ok(())
}

/// Validates an expression and instruments its loops to count steps. `names` are the variables in scope.
fn prepare(node: &mut IdedExpr, depth: usize, names: &mut Vec<String>) -> Result<(), InvalidExpression> {
    let depth = depth.checked_sub(1).ok_or(InvalidExpression::TooDeep)?;
    match &mut node.expr {
        Expr::Unspecified | Expr::Literal(_) => Ok(()),
        Expr::Ident(name) => {
            let name = name.trim_start_matches('.');
            let is_known = names.iter().any(|known| known == name) || TYPES.contains(&name);
            if is_known { Ok(()) } else { Err(InvalidExpression::Unknown(name.to_owned())) }
        }
        Expr::Select(select) => prepare(&mut select.operand, depth, names),
        Expr::Call(call) => prepare_call(call, depth, names),
        Expr::List(list) => list.elements.iter_mut().try_for_each(|item| prepare(item, depth, names)),
        Expr::Map(map) => map.entries.iter_mut().try_for_each(|entry| match &mut entry.expr {
            EntryExpr::MapEntry(entry) => {
                prepare(&mut entry.key, depth, names)?;
                prepare(&mut entry.value, depth, names)
            }
            EntryExpr::StructField(_) => Err(InvalidExpression::UnknownType(String::new())),
        }),
        Expr::Struct(bytes_left) => Err(InvalidExpression::UnknownType(bytes_left.type_name.clone())),
        Expr::Comprehension(item) => prepare_loop(item, depth, names),
    }
}

fn prepare_call(call: &mut CallExpr, depth: usize, names: &mut Vec<String>) -> Result<(), InvalidExpression> {
    let is_operator = call.func_name.contains(|item: char| !item.is_ascii_alphanumeric() && !matches!(item, '_' | '.'));
    if !is_operator && !FUNCTIONS.contains(&call.func_name.as_str()) {
        return Err(InvalidExpression::UnknownFunction(call.func_name.clone()));
    }
    if let Some(target) = &mut call.target {
        prepare(target, depth, names)?;
    }
    call.args.iter_mut().try_for_each(|item| prepare(item, depth, names))?;
    // A loop's accumulator is appended to in place, so it is not counted.
    let is_accumulator = |node: &IdedExpr| matches!(&node.expr, Expr::Ident(name) if name.starts_with('@'));
    if call.func_name == operators::ADD && !call.args.first().is_some_and(is_accumulator) {
        call.func_name = ADD.to_owned();
    }
    Ok(())
}

fn prepare_loop(item: &mut ComprehensionExpr, depth: usize, names: &mut Vec<String>) -> Result<(), InvalidExpression> {
    prepare(&mut item.iter_range, depth, names)?;
    prepare(&mut item.accu_init, depth, names)?;
    let outside = names.len();
    names.extend([item.iter_var.clone(), item.accu_var.clone()]);
    names.extend(item.iter_var2.clone());
    prepare(&mut item.loop_cond, depth, names)?;
    prepare(&mut item.loop_step, depth, names)?;
    prepare(&mut item.result, depth, names)?;
    names.truncate(outside);
    // `map` and `filter` append in place only while their loop condition remains a literal, so count steps in the
    // appended element or its guard instead.
    let appended = appended(&mut item.loop_step).filter(|_| matches!(item.loop_cond.expr, Expr::Literal(_)));
    let counted = appended.unwrap_or(&mut item.loop_cond);
    count(counted);
    Ok(())
}

/// For a loop that appends to a list, the subexpression that is evaluated in every iteration.
fn appended(step: &mut IdedExpr) -> Option<&mut IdedExpr> {
    let Expr::Call(call) = &mut step.expr else { return None };
    if call.func_name == operators::CONDITIONAL {
        let appends = call.args.get(1).is_some_and(|then| match &then.expr {
            Expr::Call(then) => then.func_name == operators::ADD && is_list(then.args.get(1)),
            _ => false,
        });
        return call.args.first_mut().filter(|_| appends);
    }
    if call.func_name != operators::ADD {
        return None;
    }
    match &mut call.args.get_mut(1)?.expr {
        Expr::List(list) => list.elements.first_mut(),
        _ => None,
    }
}

fn is_list(node: Option<&IdedExpr>) -> bool {
    node.is_some_and(|node| matches!(node.expr, Expr::List(_)))
}

/// Rewrites `x` to `@step() ? x : null`. The condition is never false, and its error ends the loop.
fn count(node: &mut IdedExpr) {
    let inner = std::mem::take(node);
    let id = inner.id;
    let call = |func_name: &str, args| Expr::Call(CallExpr { func_name: func_name.to_owned(), target: None, args });
    let step = IdedExpr { id, expr: call(STEP, Vec::new()) };
    let nothing = IdedExpr { id, expr: Expr::Literal(LiteralValue::Null) };
    *node = IdedExpr { id, expr: call(operators::CONDITIONAL, vec![step, inner, nothing]) };
}
