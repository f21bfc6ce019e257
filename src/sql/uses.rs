//! Finds the destination of each parameter. The tree is visited from the top and the first
//! destination found is kept, so a column takes precedence over the arithmetic that feeds it.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use sqlparser::ast::{
    Assignment, BinaryOperator as Op, DataType, Expr, FromTable, InTarget, Insert, Merge,
    MergeAction, MergeInsertKind, MergeUpdateKind, ObjectName, OnConflict, OnConflictAction,
    OnInsert, Query, Select, SetExpr, Statement, TableFactor, TableFunctionArgs, TableObject,
    UpdateTableFromKind, Visit, Visitor,
};

use super::destination::{Destination, Operand, Role, Scope, Source, Table, Use, operands};
use super::tree::{self, Shape};

/// An assignment to an existing row.
#[derive(Debug)]
pub struct Assigned {
    pub column: Vec<String>,
    /// The parameter, if it is the whole new value.
    pub parameter: Option<usize>,
    /// Whether the new value has the form `column + 1`.
    pub is_increment: bool,
}

impl Assigned {
    pub fn sets(&self, destination: &Destination) -> bool {
        matches!((destination, self.column.last()), (Destination::Named(_, name), Some(own))
            if name.eq_ignore_ascii_case(own))
    }
}

#[derive(Default)]
pub struct Found {
    pub uses: Vec<Option<Use>>,
    pub keys: BTreeSet<usize>,
    pub assignments: Vec<Assigned>,
}

pub fn find(statement: &Statement, names: &[&str]) -> Found {
    let mut finder = Finder::default();
    finder.found.uses = vec![None; names.len()];
    _ = statement.visit(&mut finder);

    // In `:a > :b`, if either parameter is used in arithmetic, both are numbers.
    let is_number = |usage: &Use| matches!(usage.role, Role::Term | Role::Factor);
    let uses = names.iter().zip(&finder.found.uses);
    let numbers: BTreeSet<&str> =
        uses.filter(|(_, it)| it.as_ref().is_some_and(is_number)).map(|(name, _)| *name).collect();
    for (operands, relation) in std::mem::take(&mut finder.untyped) {
        let is_number = |it: &Operand| match it.source {
            Source::Parameter(at) => numbers.contains(names[at]),
            _ => false,
        };
        if operands.iter().any(is_number) {
            finder.record(&operands, &Destination::Number, relation);
        }
    }

    for (index, column) in &finder.equalities {
        if !finder.found.assignments.iter().any(|assigned| assigned.sets(column)) {
            finder.found.keys.insert(*index);
        }
    }
    finder.found
}

#[derive(Clone, Copy, PartialEq)]
enum Relation {
    Stored,
    Equal,
    Range,
    Other,
}

#[derive(Default)]
struct Finder {
    found: Found,
    scope: Scope,
    outer: Vec<Scope>,
    /// Parameters with the columns that they must equal.
    equalities: Vec<(usize, Destination)>,
    /// Comparisons in which neither side has a known type.
    untyped: Vec<(Vec<Operand>, Relation)>,
}

impl Finder {
    fn enter(&mut self, scope: Scope) -> ControlFlow<()> {
        self.outer.push(std::mem::replace(&mut self.scope, scope));
        ControlFlow::Continue(())
    }

    fn leave(&mut self) -> ControlFlow<()> {
        self.scope = self.outer.pop().unwrap_or_default();
        ControlFlow::Continue(())
    }

    fn record(&mut self, operands: &[Operand], destination: &Destination, relation: Relation) {
        for &Operand { ref source, role, is_conditional, is_clamped } in operands {
            let Source::Parameter(index) = *source else { continue };
            self.found.uses[index].get_or_insert_with(|| Use {
                destination: destination.clone(),
                role,
                is_stored: relation == Relation::Stored,
                is_range: relation == Relation::Range,
                is_conditional,
                is_clamped,
            });
            if relation == Relation::Equal && matches!(destination, Destination::Named(..)) {
                self.equalities.push((index, destination.clone()));
            }
        }
    }

    fn store(&mut self, value: &Expr, destination: &Destination) {
        self.record(&operands(value, Role::Value, &self.scope), destination, Relation::Stored);
    }

    fn calculate(&mut self, expr: &Expr, role: Role) {
        self.record(&operands(expr, role, &self.scope), &Destination::Number, Relation::Other);
    }

    /// Skips nested operators of the same kind to avoid quadratic time. They are visited later.
    fn calculate_each(&mut self, inputs: Vec<&Expr>, role: Role) {
        for input in inputs {
            match (tree::shape(input), role) {
                (Shape::Sum(_), Role::Term) | (Shape::Product(_), _) => {}
                _ => self.calculate(input, role),
            }
        }
    }

    /// Records the parameters that a function receives unchanged.
    fn pass(&mut self, argument: &Expr, destination: &Destination) {
        let mut operands = operands(argument, Role::Value, &self.scope);
        operands.retain(|operand| operand.role == Role::Value);
        self.record(&operands, destination, Relation::Other);
    }

    fn read_json(&mut self, document: &Expr) {
        self.pass(document, &Destination::JsonDocument);
        match tree::shape(document) {
            Shape::Same(inner) | Shape::Cast(inner, DataType::JSON | DataType::JSONB) => {
                self.read_json(inner);
            }
            Shape::Call(name, arguments) if name == "coalesce" || name == "ifnull" => {
                arguments.into_iter().for_each(|argument| self.read_json(argument));
            }
            _ => {}
        }
    }

    fn call(&mut self, function: &str, first_argument: Option<&Expr>) {
        let Some(argument) = first_argument else { return };
        match function {
            "date" | "date_add" | "date_sub" | "date_format" | "timestamp" => {
                self.pass(argument, &Destination::TimeFunction);
            }
            _ if function == "abs" || tree::is_rounding(function) => {
                self.calculate(argument, Role::Factor);
            }
            _ if reads_json(function) => self.read_json(argument),
            _ => {}
        }
    }

    fn compare(&mut self, left: &Expr, right: &Expr, relation: Relation) {
        if let Expr::Subquery(query) = right {
            return self.compare_with_query(left, query, relation);
        }
        for (left, right) in tree::members(left).into_iter().zip(tree::members(right)) {
            self.relate_all(&[left, right], Role::Value, relation);
            // A cast changes the type, but `id = :id::uuid` still identifies a row.
            if let (Shape::Column(name), Shape::Parameter(index))
            | (Shape::Parameter(index), Shape::Column(name)) = (uncast(left), uncast(right))
                && relation == Relation::Equal
            {
                self.equalities.extend(self.scope.column(&name).map(|column| (index, column)));
            }
        }
    }

    fn compare_with_query(&mut self, left: &Expr, query: &Query, relation: Relation) {
        for (row, from) in tree::rows(&query.body) {
            for (left, right) in tree::members(left).into_iter().zip(row) {
                let mut all = operands(left, Role::Value, &self.scope);
                all.extend(operands(right, Role::Value, &self.scope.enter(from)));
                self.relate(all, relation);
            }
        }
    }

    fn relate_all(&mut self, sides: &[&Expr], role: Role, relation: Relation) {
        let all = sides.iter().flat_map(|side| operands(side, role, &self.scope)).collect();
        self.relate(all, relation);
    }

    /// Gives the parameters of a comparison the type of its first column.
    fn relate(&mut self, mut all: Vec<Operand>, relation: Relation) {
        let column = all.iter().find_map(|it| match &it.source {
            Source::Column(column) if it.role != Role::Factor => Some((column.clone(), it.role)),
            _ => None,
        });
        let is_number =
            |it: &Operand| matches!(it.source, Source::Number) && it.role == Role::Value;
        if let Some((column, role)) = column {
            all.iter_mut().filter(|it| it.role == Role::Value).for_each(|it| it.role = role);
            return self.record(&all, &column, relation);
        }
        all.retain(|operand| operand.role != Role::Concatenated);
        if all.iter().any(is_number) {
            self.record(&all, &Destination::Number, relation);
        } else {
            self.untyped.push((all, relation));
        }
    }

    fn assign(&mut self, assignments: &[Assignment], targets: &Scope) {
        for (column, value) in assignments.iter().flat_map(tree::assigned) {
            let column = tree::parts(column);
            if let Some(destination) = targets.column(&column) {
                self.store(value, &destination);
            }
            let is_increment = matches!(value, Expr::BinaryOp { left, op: Op::Plus, right }
                if matches!((uncast(left), uncast(right)), (Shape::Column(_), Shape::Number)));
            let parameter = if let Shape::Parameter(at) = uncast(value) { Some(at) } else { None };
            self.found.assignments.push(Assigned { column, parameter, is_increment });
        }
    }

    fn insert_row(&mut self, table: &Table, columns: &[ObjectName], row: Vec<&Expr>) {
        for (index, value) in row.into_iter().enumerate() {
            let destination = match columns.get(index).and_then(|it| tree::parts(it).pop()) {
                Some(column) => Destination::Named(vec![table.clone()], column),
                None if columns.is_empty() => Destination::Position(table.clone(), index),
                None => return,
            };
            self.store(value, &destination);
        }
    }

    fn insert(&mut self, insert: &Insert) -> Scope {
        let TableObject::TableName(name) = &insert.table else { return Scope::default() };
        let table = Table::new(name);
        let aliases = [table.name.clone(), "excluded".to_owned()]
            .into_iter()
            .chain(insert.table_alias.iter().map(|it| it.alias.value.clone()))
            .chain(insert.insert_alias.iter().map(|it| tree::last_name(&it.row_alias)));
        let mut scope = Scope(aliases.map(|alias| (alias, table.clone())).collect());
        let rows = insert.source.as_ref().map(|query| tree::rows(&query.body)).unwrap_or_default();
        let read = Scope::default().enter(rows.iter().flat_map(|(_, from)| *from));
        for (row, _) in rows {
            self.insert_row(&table, &insert.columns, row);
        }
        for (column, value) in insert.assignments.iter().flat_map(tree::assigned) {
            self.insert_row(&table, std::slice::from_ref(column), vec![value]);
        }
        match &insert.on {
            Some(OnInsert::DuplicateKeyUpdate(assignments)) => {
                self.assign(assignments, &scope);
                scope.0.extend(read.0);
            }
            Some(OnInsert::OnConflict(OnConflict {
                action: OnConflictAction::DoUpdate(update),
                ..
            })) => self.assign(&update.assignments, &scope),
            _ => {}
        }
        scope
    }

    fn merge(&mut self, merge: &Merge) -> Scope {
        let mut scope = Scope::default();
        scope.add(&merge.table);
        for clause in &merge.clauses {
            if let MergeAction::Update(update) = &clause.action
                && let MergeUpdateKind::Set(assignments) = &update.kind
            {
                self.assign(assignments, &scope);
            } else if let MergeAction::Insert(insert) = &clause.action
                && let MergeInsertKind::Values(values) = &insert.kind
                && let Some((_, table)) = scope.0.first()
            {
                for row in &values.rows {
                    self.insert_row(table, &insert.columns, row.content.iter().collect());
                }
            }
        }
        scope.add(&merge.source);
        scope
    }
}

impl Visitor for Finder {
    type Break = ();

    fn pre_visit_statement(&mut self, statement: &Statement) -> ControlFlow<()> {
        let scope = match statement {
            Statement::Insert(insert) => self.insert(insert),
            Statement::Merge(merge) => self.merge(merge),
            Statement::Update(update) => {
                self.assign(&update.assignments, &Scope::default().enter([&update.table]));
                let from = match &update.from {
                    Some(UpdateTableFromKind::AfterSet(from)) => &from[..],
                    _ => &[],
                };
                Scope::default().enter(from).enter([&update.table])
            }
            Statement::Delete(delete) => {
                let (FromTable::WithFromKeyword(from) | FromTable::WithoutKeyword(from)) =
                    &delete.from;
                Scope::default().enter(from.iter().chain(delete.using.iter().flatten()))
            }
            Statement::Call(call) => {
                for (index, argument) in tree::arguments(&call.args).into_iter().enumerate() {
                    self.store(argument, &Destination::Argument(Table::new(&call.name), index));
                }
                Scope::default()
            }
            _ => Scope::default(),
        };
        self.enter(scope)
    }

    fn post_visit_statement(&mut self, _: &Statement) -> ControlFlow<()> {
        self.leave()
    }

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
        // ORDER BY is outside the SELECT node but sees its tables.
        match &*query.body {
            SetExpr::Select(select) => self.enter(self.scope.enter(&select.from)),
            _ => self.enter(self.scope.clone()),
        }
    }

    fn post_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
        self.leave()
    }

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<()> {
        self.enter(self.scope.enter(&select.from))
    }

    fn post_visit_select(&mut self, _: &Select) -> ControlFlow<()> {
        self.leave()
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
        match factor {
            TableFactor::JsonTable { json_expr, .. } => self.read_json(json_expr),
            TableFactor::Table { name, args: Some(TableFunctionArgs { args, .. }), .. }
            | TableFactor::Function { name, args, .. } => {
                let name = tree::last_name(name);
                // json_populate_record and its relatives take a row type first.
                let document = args.get(usize::from(name.contains("_populate_")));
                self.call(&name, document.and_then(tree::positional));
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        let equal_unless =
            |negated: &bool| if *negated { Relation::Other } else { Relation::Equal };
        match expr {
            Expr::BinaryOp { left, op, right } => match op {
                Op::Eq | Op::Spaceship => self.compare(left, right, Relation::Equal),
                Op::NotEq => self.compare(left, right, Relation::Other),
                Op::Lt | Op::LtEq | Op::Gt | Op::GtEq => self.compare(left, right, Relation::Range),
                _ => {}
            },
            Expr::Between { expr, low, high, .. } => {
                self.relate_all(&[expr, low, high], Role::Value, Relation::Range);
            }
            Expr::In { expr, target: InTarget::List(list), negated, .. } => {
                list.iter().for_each(|item| self.compare(expr, item, equal_unless(negated)));
            }
            Expr::In { expr, target: InTarget::Subquery(query), negated, .. } => {
                self.compare_with_query(expr, query, equal_unless(negated));
            }
            Expr::Like { expr, pattern, negated, .. }
            | Expr::ILike { expr, pattern, negated, .. } => {
                self.relate_all(&[expr, pattern], Role::Concatenated, equal_unless(negated));
            }
            Expr::Case { operand: Some(operand), conditions, .. } => {
                for when in conditions {
                    self.compare(operand, &when.condition, Relation::Other);
                }
            }
            _ => {}
        }
        match tree::shape(expr) {
            Shape::Sum(terms) => self.calculate_each(terms, Role::Term),
            Shape::Product(factors) => self.calculate_each(factors, Role::Factor),
            Shape::Call(name, arguments) => self.call(&name, arguments.first().copied()),
            Shape::Cast(value, DataType::Date | DataType::Datetime(_)) => {
                self.pass(value, &Destination::TimeFunction);
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

fn uncast(expr: &Expr) -> Shape<'_> {
    match tree::shape(expr) {
        Shape::Same(inner) | Shape::Cast(inner, _) => uncast(inner),
        shape => shape,
    }
}

/// Whether the first argument must be JSON. Constructors and validators accept any value.
fn reads_json(function: &str) -> bool {
    let Some(rest) = function.strip_prefix("json") else { return false };
    let rest = rest.strip_prefix('b').unwrap_or(rest);
    !matches!(rest, "_array" | "_object" | "_quote" | "_unquote" | "_valid" | "_error_position")
        && !["_build_", "_group_", "agg"].iter().any(|part| rest.contains(part))
}
