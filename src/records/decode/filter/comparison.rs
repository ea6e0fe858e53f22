//! The most common test, a field against a constant, without the intermediate values that `evaluate.rs` builds.

use klar_model::PathStep;

use super::compile::{BinaryOperator, ExpressionNode, RecordVariable};
use super::evaluate::{BYTES_PER_STEP, RecordVariables};
use super::value::FilterValue;
use crate::arena::is_field_named;
use crate::number::compare_numbers;
use crate::sink::FieldScalar;

/// The result, and the steps that the evaluator would have counted. `None` leaves the node to the evaluator.
pub fn compare_field(
    node: &ExpressionNode,
    variables: &RecordVariables<'_>,
) -> Option<(bool, usize)> {
    let ExpressionNode::Binary(operator, operands) = node else {
        return None;
    };
    let [
        ExpressionNode::Path(root, path),
        ExpressionNode::Constant(constant),
    ] = &**operands
    else {
        return None;
    };
    let ExpressionNode::Variable(RecordVariable::Part(part)) = **root else {
        return None;
    };

    // The operator, the path, the variable and the constant take a step each.
    let mut steps = 4;
    let mut field = *variables.parts[part as usize].as_ref().ok()?;
    for step in path {
        let (PathStep::Field(name), true, None) = (step, field.is_object(), field.note()) else {
            return None;
        };
        let children = field
            .children()
            .inspect(|_| steps += 1 + name.len() / BYTES_PER_STEP);
        field = children
            .filter(|child| is_field_named(child.name(), name))
            .last()?;
    }

    let (order, left, right) = match (field.scalar().ok()?, constant) {
        _ if field.note().is_some() => return None,
        (FieldScalar::Number(left), FilterValue::Number(right)) => {
            (compare_numbers(left, right), left, right)
        }
        (FieldScalar::Text(left), FilterValue::Text(right)) => (left.cmp(&**right), left, right),
        _ => return None,
    };

    let value_steps = left.len() / BYTES_PER_STEP + right.len() / BYTES_PER_STEP;
    match *operator {
        BinaryOperator::Order(accepts) => Some((accepts(order), steps + value_steps)),
        BinaryOperator::Equality(wanted) => {
            Some((order.is_eq() == wanted, steps + 1 + 2 * value_steps))
        }
        _ => None,
    }
}
