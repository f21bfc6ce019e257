//! Uniform views of `sqlparser`'s syntax tree.

use std::ops::ControlFlow;

use sqlparser::ast::{
    Assignment, AssignmentTarget, BinaryOperator as Op, DataType, Expr, FunctionArg,
    FunctionArgExpr, FunctionArguments, ObjectName, SelectItem, SetExpr, TableWithJoins,
    UnaryOperator, Value, Visit, visit_expressions,
};

/// How the value of an expression depends on its operands.
pub enum Shape<'a> {
    /// The index of a parameter occurrence.
    Parameter(usize),
    Column(Vec<String>),
    Number,
    /// Parentheses, a collation, or a time shifted by an interval.
    Same(&'a Expr),
    Sum(Vec<&'a Expr>),
    Product(Vec<&'a Expr>),
    /// CASE or IF: each result with its condition, if it has one.
    Choice(Vec<(Option<&'a Expr>, &'a Expr)>),
    /// A lowercase function name and the arguments.
    Call(String, Vec<&'a Expr>),
    Cast(&'a Expr, &'a DataType),
    Subquery(&'a SetExpr),
    Other,
}

pub fn shape(expr: &Expr) -> Shape<'_> {
    match expr {
        Expr::Value(value) => match &value.value {
            Value::Placeholder(text) => {
                let index = text.strip_prefix('$').and_then(|index| index.parse().ok());
                index.map_or(Shape::Other, Shape::Parameter)
            }
            Value::Number(..) => Shape::Number,
            _ => Shape::Other,
        },
        Expr::Identifier(name) => Shape::Column(vec![name.value.clone()]),
        Expr::CompoundIdentifier(parts) => {
            Shape::Column(parts.iter().map(|part| part.value.clone()).collect())
        }
        Expr::Nested(expr)
        | Expr::Collate { expr, .. }
        | Expr::Cast { expr, data_type: DataType::Binary(None), .. } => Shape::Same(expr),
        Expr::UnaryOp { op: UnaryOperator::Minus | UnaryOperator::Plus, expr } => {
            Shape::Sum(vec![expr])
        }
        Expr::BinaryOp { left, op, right } => match op {
            Op::Plus | Op::Minus if is_interval(right) => Shape::Same(left),
            Op::Plus if is_interval(left) => Shape::Same(right),
            Op::Plus | Op::Minus => Shape::Sum(vec![left, right]),
            Op::Multiply | Op::Divide | Op::Modulo => Shape::Product(vec![left, right]),
            Op::StringConcat => Shape::Call("concat".into(), vec![left, right]),
            Op::Arrow | Op::LongArrow | Op::HashArrow | Op::HashLongArrow => {
                Shape::Call("json_extract".into(), vec![left, right])
            }
            _ => Shape::Other,
        },
        Expr::Case { conditions, else_result, .. } => {
            let branches = conditions.iter().map(|when| (Some(&when.condition), &when.result));
            Shape::Choice(branches.chain(else_result.as_deref().map(|it| (None, it))).collect())
        }
        Expr::Cast { expr, data_type: DataType::Custom(name, _), .. }
            if last_name(name) == super::normalize::JSON_MEMBER =>
        {
            Shape::Call("json_extract".into(), vec![expr])
        }
        Expr::Cast { expr, data_type, .. }
        | Expr::Convert { expr, data_type: Some(data_type), .. } => Shape::Cast(expr, data_type),
        Expr::Ceil { expr, .. } | Expr::Floor { expr, .. } => {
            Shape::Call("round".into(), vec![expr])
        }
        Expr::Trim { expr, .. } | Expr::Substring { expr, .. } | Expr::Convert { expr, .. } => {
            Shape::Call("trim".into(), vec![expr])
        }
        Expr::Subquery(query) => Shape::Subquery(&query.body),
        Expr::Function(function) => {
            let (name, arguments) = (last_name(&function.name), arguments(&function.args));
            match (name.as_str(), &arguments[..]) {
                ("if" | "iif", &[condition, then, otherwise]) => {
                    Shape::Choice(vec![(Some(condition), then), (None, otherwise)])
                }
                ("mod", _) => Shape::Product(arguments),
                _ => Shape::Call(name, arguments),
            }
        }
        _ => Shape::Other,
    }
}

fn is_interval(expr: &Expr) -> bool {
    match expr {
        Expr::Interval(_) | Expr::Cast { data_type: DataType::Interval { .. }, .. } => true,
        Expr::Nested(inner) => is_interval(inner),
        Expr::BinaryOp { left, op: Op::Multiply, right } => is_interval(left) || is_interval(right),
        Expr::Function(function) => last_name(&function.name) == "make_interval",
        _ => false,
    }
}

pub fn is_rounding(function: &str) -> bool {
    matches!(function, "round" | "floor" | "ceil" | "ceiling" | "truncate" | "trunc")
}

pub fn arguments(arguments: &FunctionArguments) -> Vec<&Expr> {
    match arguments {
        FunctionArguments::List(list) => list.args.iter().map_while(positional).collect(),
        _ => Vec::new(),
    }
}

pub fn positional(argument: &FunctionArg) -> Option<&Expr> {
    match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr),
        _ => None,
    }
}

pub fn parts(name: &ObjectName) -> Vec<String> {
    name.0.iter().filter_map(|part| Some(part.as_ident()?.value.clone())).collect()
}

/// The unqualified name in lowercase.
pub fn last_name(name: &ObjectName) -> String {
    parts(name).pop().unwrap_or_default().to_lowercase()
}

pub fn has_expr(node: &impl Visit, test: impl Fn(&Expr) -> bool) -> bool {
    let visit =
        |it: &Expr| if test(it) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) };
    visit_expressions(node, visit).is_break()
}

/// The VALUES rows or select lists of a query, each with the tables that it reads. A list ends at
/// `*`, after which positions are unknown.
pub fn rows(query: &SetExpr) -> Vec<(Vec<&Expr>, &[TableWithJoins])> {
    match query {
        SetExpr::Select(select) => {
            let row = select.projection.iter().map_while(|item| match item {
                SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => {
                    Some(expr)
                }
                _ => None,
            });
            vec![(row.collect(), &select.from)]
        }
        SetExpr::Values(values) => {
            values.rows.iter().map(|row| (row.content.iter().collect(), &[][..])).collect()
        }
        SetExpr::Query(query) => rows(&query.body),
        SetExpr::SetOperation { left, right, .. } => {
            let mut all = rows(left);
            all.extend(rows(right));
            all
        }
        _ => Vec::new(),
    }
}

/// The members of a row value, or the expression itself.
pub fn members(expr: &Expr) -> Vec<&Expr> {
    match (expr, shape(expr)) {
        (Expr::Tuple(members), _) => members.iter().collect(),
        (_, Shape::Call(name, members)) if name == "row" => members,
        _ => vec![expr],
    }
}

pub fn assigned(Assignment { target, value }: &Assignment) -> Vec<(&ObjectName, &Expr)> {
    match (target, value) {
        (AssignmentTarget::ColumnName(column), _) => vec![(column, value)],
        (AssignmentTarget::Tuple(columns), Expr::Subquery(query)) => {
            rows(&query.body).into_iter().flat_map(|(row, _)| columns.iter().zip(row)).collect()
        }
        (AssignmentTarget::Tuple(columns), _) => columns.iter().zip(members(value)).collect(),
    }
}
