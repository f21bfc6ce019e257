//! Finds parameters whose NULL would erase a calculation, as in `balance = balance + :bonus`.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::ops::ControlFlow;

use sqlparser::ast::{
    BinaryOperator as Op, Expr, Insert, Statement, UnaryOperator, Visit, Visitor,
};

use super::lexer::{Dialect, Kind, Token, enclosing, find, starts_with};
use super::tree::{self, Shape};

pub fn in_tree(
    statement: &Statement,
    tokens: &[Token],
    names: &[&str],
    dialect: Dialect,
) -> BTreeSet<usize> {
    let extremes_skip_null = dialect == Dialect::Postgres;
    let mut finder =
        Finder { names, extremes_skip_null, operands: in_tokens(tokens), ..Finder::default() };
    _ = statement.visit(&mut finder);
    finder.found
}

/// A parameter that makes an expression NULL.
#[derive(Clone, Copy)]
struct Cause {
    index: usize,
    is_calculated: bool,
}

#[derive(Default)]
struct Finder<'a> {
    names: &'a [&'a str],
    /// Whether GREATEST and LEAST ignore NULL arguments.
    extremes_skip_null: bool,
    /// The row that an upsert proposes, by lowercase names such as `excluded.amount`.
    proposed: HashMap<String, Vec<Cause>>,
    /// Parameters for which the current UPDATE requires IS NOT NULL.
    required: Vec<&'a str>,
    /// Subexpressions already evaluated with their parent, which may handle their NULL.
    seen: HashSet<*const Expr>,
    /// Parameters that are directly next to an operator.
    operands: BTreeSet<usize>,
    found: BTreeSet<usize>,
}

impl<'a> Finder<'a> {
    fn causes(&mut self, expr: &Expr) -> Vec<Cause> {
        self.seen.insert(expr);
        match tree::shape(expr) {
            Shape::Parameter(index) => vec![Cause { index, is_calculated: false }],
            Shape::Column(name) => self.proposed(&name.join(".")),
            Shape::Same(inner) | Shape::Cast(inner, _) => {
                let mut causes = self.causes(inner);
                // An interval that is added to a column: `expires + :period::interval`.
                if let Expr::BinaryOp { right, .. } = expr
                    && matches!(**right, Expr::Cast { .. })
                    && !std::ptr::eq(inner, &**right)
                {
                    causes.extend(self.calculated(&[right]));
                }
                causes
            }
            Shape::Sum(inputs) | Shape::Product(inputs) => self.calculated(&inputs),
            Shape::Subquery(query) => {
                let values: Vec<_> = tree::rows(query).into_iter().flat_map(|row| row.0).collect();
                self.all(&values)
            }
            Shape::Choice(branches) => self.choice(&branches),
            Shape::Call(name, arguments) => match (name.as_str(), &arguments[..]) {
                ("values" | "value", [Expr::Identifier(column)]) => {
                    self.proposed(&format!("excluded.{}", column.value))
                }
                ("coalesce" | "ifnull" | "nvl", [values @ .., fallback]) => {
                    self.coalesce(values, fallback)
                }
                ("greatest" | "least", _) if self.extremes_skip_null => Vec::new(),
                ("greatest" | "least" | "max" | "min" | "sum" | "abs" | "pow" | "power", _) => {
                    self.all(&arguments)
                }
                ("nullif" | "json_extract", [value, ..]) => self.causes(value),
                (name, _) if tree::is_rounding(name) => self.all(&arguments),
                _ => Vec::new(),
            },
            Shape::Number | Shape::Other => Vec::new(),
        }
    }

    fn all(&mut self, inputs: &[&Expr]) -> Vec<Cause> {
        inputs.iter().map(|input| self.causes(input)).collect::<Vec<_>>().concat()
    }

    fn calculated(&mut self, inputs: &[&Expr]) -> Vec<Cause> {
        self.all(inputs).into_iter().map(|cause| Cause { is_calculated: true, ..cause }).collect()
    }

    fn proposed(&self, name: &str) -> Vec<Cause> {
        self.proposed.get(&name.to_lowercase()).cloned().unwrap_or_default()
    }

    fn coalesce(&mut self, values: &[&Expr], fallback: &Expr) -> Vec<Cause> {
        let mut causes = self.causes(fallback);
        let mut falls_back_to_column = has_column(fallback);
        for value in values.iter().rev() {
            let own = self.causes(value);
            // `COALESCE(balance + :bonus, 0)` is never NULL, but still loses the balance.
            if has_column(value) && !falls_back_to_column {
                if matches!(tree::shape(value), Shape::Sum(_)) {
                    causes.extend(own);
                } else {
                    falls_back_to_column = true;
                }
            }
        }
        causes
    }

    fn choice(&mut self, branches: &[(Option<&Expr>, &Expr)]) -> Vec<Cause> {
        let (mut causes, mut handled) = (Vec::new(), Vec::new());
        for (condition, result) in branches {
            let own = condition.map(|it| self.not_null_if(it, true)).unwrap_or_default();
            causes.extend(self.causes(result).into_iter().filter(|cause| {
                let name = &self.names[cause.index];
                // Skip a branch that only returns a parameter: its condition may rule out NULL.
                cause.is_calculated && !own.contains(name) && !handled.contains(name)
            }));
            handled.extend(condition.map(|it| self.not_null_if(it, false)).unwrap_or_default());
        }
        causes
    }

    /// The parameters that cannot be NULL when `condition` evaluates to `is_met`.
    fn not_null_if(&mut self, condition: &Expr, is_met: bool) -> Vec<&'a str> {
        let tested: Vec<&Expr> = match (condition, is_met) {
            (Expr::Nested(inner), _) => return self.not_null_if(inner, is_met),
            (Expr::UnaryOp { op: UnaryOperator::Not, expr }, true) => {
                return self.not_null_if(expr, false);
            }
            (Expr::BinaryOp { left, op: Op::And, right }, true)
            | (Expr::BinaryOp { left, op: Op::Or, right }, false) => {
                return [self.not_null_if(left, is_met), self.not_null_if(right, is_met)].concat();
            }
            (
                Expr::IsNotNull(value)
                | Expr::Between { expr: value, .. }
                | Expr::In { expr: value, .. },
                true,
            )
            | (Expr::IsNull(value), false) => vec![value],
            (
                Expr::BinaryOp {
                    left,
                    op: Op::Eq | Op::NotEq | Op::Lt | Op::LtEq | Op::Gt | Op::GtEq,
                    right,
                },
                true,
            ) => {
                vec![left, right]
            }
            (_, true) => vec![condition],
            (_, false) => match tree::shape(condition) {
                Shape::Call(name, arguments) if name == "isnull" => arguments,
                _ => Vec::new(),
            },
        };
        // A test of `COALESCE(:x, 0)` is taken as deliberate handling of NULL.
        let tested = tested.into_iter().flat_map(|value| match tree::shape(value) {
            Shape::Call(name, values) if name == "coalesce" || name == "ifnull" => values,
            _ => vec![value],
        });
        // Preserve `seen`, so that arithmetic in the condition is still checked later.
        let seen = std::mem::take(&mut self.seen);
        let causes = self.all(&tested.collect::<Vec<_>>());
        self.seen = seen;
        causes.iter().map(|cause| self.names[cause.index]).collect()
    }

    fn require(&mut self, condition: &Expr) {
        match condition {
            Expr::Nested(inner) => self.require(inner),
            Expr::BinaryOp { left, op: Op::And, right } => {
                self.require(left);
                self.require(right);
            }
            Expr::IsNotNull(_) => {
                let names = self.not_null_if(condition, true);
                self.required.extend(names);
            }
            _ => {}
        }
    }

    fn propose(&mut self, insert: &Insert) {
        let rows = insert.source.iter().flat_map(|query| tree::rows(&query.body));
        let listed = rows.flat_map(|(row, _)| insert.columns.iter().zip(row).enumerate());
        let assigned = insert.assignments.iter().flat_map(tree::assigned).enumerate();
        let mut proposed: HashMap<_, Vec<Cause>> = HashMap::new();
        for (position, (column, value)) in listed.chain(assigned) {
            let column = tree::last_name(column);
            let mut names = vec![format!("excluded.{column}")];
            if let Some(alias) = &insert.insert_alias {
                let renamed = alias.col_aliases.iter().flatten().nth(position);
                let renamed = renamed.map(|name| name.value.to_lowercase());
                let row = tree::last_name(&alias.row_alias);
                names.push(format!("{row}.{}", renamed.as_ref().unwrap_or(&column)));
                names.extend(renamed);
            }
            let causes = self.evaluate(value);
            for name in names {
                proposed.entry(name).or_default().extend(&causes);
            }
        }
        self.proposed = proposed;
    }

    /// Evaluates an expression that has no enclosing NULL check.
    fn evaluate(&mut self, expr: &Expr) -> Vec<Cause> {
        let causes = self.causes(expr);
        let calculated = causes.iter().filter(|it| it.is_calculated).map(|it| it.index);
        // Allow `CAST(:cents AS DECIMAL) / 100`: it reads no column, so NULL loses nothing.
        let calculated = calculated.filter(|at| self.operands.contains(at) || has_column(expr));
        self.found.extend(calculated.filter(|at| !self.required.contains(&self.names[*at])));
        causes
    }
}

impl Visitor for Finder<'_> {
    type Break = ();

    fn pre_visit_statement(&mut self, statement: &Statement) -> ControlFlow<()> {
        match statement {
            Statement::Insert(insert) => self.propose(insert),
            Statement::Update(update) => update.selection.iter().for_each(|it| self.require(it)),
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn post_visit_statement(&mut self, _: &Statement) -> ControlFlow<()> {
        self.required.clear();
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        if !self.seen.contains(&std::ptr::from_ref(expr)) {
            self.evaluate(expr);
        }
        ControlFlow::Continue(())
    }
}

fn has_column(expr: &Expr) -> bool {
    tree::has_expr(expr, |it| matches!(tree::shape(it), Shape::Column(_)))
}

/// The fallback for unparsed statements. Finds parameters that are next to an arithmetic operator,
/// directly or through an upsert column.
pub fn in_tokens(tokens: &[Token]) -> BTreeSet<usize> {
    let mut columns = Vec::new();
    for (pattern, length) in [("excluded .", 3), ("VALUES|VALUE (", 4)] {
        let calculated = find(tokens, pattern).filter(|at| is_operand(tokens, *at, length));
        columns.extend(calculated.filter_map(|at| tokens.get(at + 2)?.name()));
    }
    let is_upserted = |at| {
        let is_filled = |column: &String| {
            inserted_column(tokens, at).is_some_and(|it| it.eq_ignore_ascii_case(column))
        };
        columns.iter().any(is_filled)
    };
    let parameters = (0..tokens.len()).filter(|at| tokens[*at].kind == Kind::Parameter).enumerate();
    let found = parameters.filter(|(_, at)| is_operand(tokens, *at, 1) || is_upserted(*at));
    found.map(|(index, _)| index).collect()
}

fn is_operand(tokens: &[Token], at: usize, length: usize) -> bool {
    const OPERATORS: &str = "+|-|*|/|%|DIV|MOD";
    let opening = tokens[..at].iter().rev().take_while(|token| token.is("(")).count();
    let before = tokens[..at - opening].last();
    let is_call = opening > 0 && before.is_some_and(|it| it.name().is_some() && !it.is("SELECT"));
    let after = tokens.get(at + length..).unwrap_or_default();
    let closing = after.iter().take_while(|token| token.is(")")).count();
    let after = &after[closing.min(opening - usize::from(is_call))..];
    before.is_some_and(|token| token.is(OPERATORS))
        || starts_with(after, OPERATORS) && !starts_with(after, "+|- INTERVAL")
}

/// The column that the token at `at` fills in `(columns) VALUES (…)`.
fn inserted_column(tokens: &[Token], at: usize) -> Option<String> {
    let end = find(&tokens[..at], ") VALUES|VALUE").next()?;
    let depth = tokens[end].depth + 1;
    let row = tokens[..at].iter().rev().take_while(|token| token.depth >= depth);
    let position = row.filter(|token| token.depth == depth && token.is(",")).count();
    let mut columns = enclosing(tokens, end.checked_sub(1)?).split(|token| token.is(","));
    columns.nth(position).filter(|_| tokens[at].depth == depth)?.last()?.name()
}
