//! The column that each use of a parameter is stored in or compared with. MySQL and SQLite do not
//! report parameter types, so this is read from the statement.

use std::iter::Peekable;

use super::{Rules, Statement, is_name_part, lexer};

/// Words that are neither a column, an alias nor a function.
const KEYWORDS: &str = "and as between by cross distinct else except for from group having ignore \
    in inner insert intersect interval into is join left limit low_priority not on or order outer \
    returning right select set straight_join then union update using when where";

/// A table as the statement names it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Table {
    pub schema: Option<String>,
    pub name: String,
}

/// Where a value goes.
#[derive(Debug, Clone)]
pub enum Destination {
    /// The column of this name in the first of the tables that has one.
    Named(Vec<Table>, String),
    /// The column at this index, in an INSERT without a column list.
    Position(Table, usize),
    /// A function or cast that reads the value as a time.
    TimeFunction,
}

/// One use of a parameter.
#[derive(Debug, Clone)]
pub struct Use {
    pub destination: Destination,
    /// Whether it is compared by order, as with `<` or BETWEEN.
    pub is_range: bool,
    /// Whether the statement may replace the value first, as with NULLIF or CASE.
    pub is_conditional: bool,
}

enum Node {
    Keyword(&'static str),
    /// The parts of a dotted name.
    Name(Vec<String>),
    /// Its index in [`Statement::named`].
    Parameter(usize),
    /// Parentheses with the name before them, if any; or CASE to END.
    Group(Vec<String>, Vec<Node>),
    Comparison(String),
    Comma,
    Other(char),
}

impl Statement {
    /// The destination of each entry of [`Self::named`], where one can be found.
    pub(in crate::store) fn uses(&self, rules: Rules) -> Vec<Option<Use>> {
        let sql = self.sql(|name| format!(":{name}"));
        let nodes = parse(&mut lexer::tokens(&sql, rules).peekable(), &mut 0, ")");
        let mut uses = vec![None; self.named().count()];
        visit(&nodes, &[], &mut uses);
        uses
    }
}

fn parse<'a>(
    tokens: &mut Peekable<impl Iterator<Item = &'a str>>,
    parameters: &mut usize,
    end: &str,
) -> Vec<Node> {
    let is_comparison = |token: &&str| ["=", "<", ">", "!"].contains(token);
    let unquote = |token: &str| token.trim_matches(['`', '"', '[', ']']).to_owned();
    let mut nodes = Vec::new();
    while let Some(token) = tokens.next().filter(|token| !token.eq_ignore_ascii_case(end)) {
        if let Some(keyword) = KEYWORDS.split(' ').find(|word| token.eq_ignore_ascii_case(word)) {
            nodes.push(Node::Keyword(keyword));
            continue;
        }
        nodes.push(match token.chars().next().unwrap_or_default() {
            '(' => Node::Group(Vec::new(), parse(tokens, parameters, ")")),
            ',' => Node::Comma,
            ':' if token[1..].starts_with(is_name_part) => {
                *parameters += 1;
                Node::Parameter(*parameters - 1)
            }
            _ if is_comparison(&token) => {
                let rest: String = std::iter::from_fn(|| tokens.next_if(is_comparison)).collect();
                Node::Comparison(format!("{token}{rest}"))
            }
            _ if token.eq_ignore_ascii_case("case") => {
                Node::Group(vec![token.to_owned()], parse(tokens, parameters, "end"))
            }
            first if first.is_alphabetic() || "_`\"[".contains(first) => {
                let mut name = vec![unquote(token)];
                while tokens.next_if_eq(&".").is_some() {
                    name.extend(tokens.next().map(unquote));
                }
                match tokens.next_if_eq(&"(") {
                    Some(_) => Node::Group(name, parse(tokens, parameters, ")")),
                    None => Node::Name(name),
                }
            }
            first => Node::Other(first),
        });
    }
    nodes
}

impl Node {
    fn is(&self, keywords: &[&str]) -> bool {
        matches!(self, Self::Keyword(word) if keywords.contains(word))
    }

    /// The lowercase name of a group, and its content.
    fn call(&self) -> Option<(String, &[Node])> {
        let Self::Group(name, content) = self else { return None };
        Some((name.join(".").to_lowercase(), content))
    }

    fn table(&self) -> Option<Table> {
        let (Self::Name(parts) | Self::Group(parts, _)) = self else { return None };
        let (name, schema) = parts.split_last()?;
        Some(Table { schema: schema.last().cloned(), name: name.clone() })
    }

    fn ends_operand(&self) -> bool {
        matches!(self, Self::Keyword(_) | Self::Comma | Self::Comparison(_))
            && !self.is(&["interval"])
    }
}

fn items(nodes: &[Node]) -> impl Iterator<Item = &[Node]> {
    nodes.split(|node| matches!(node, Node::Comma))
}

fn first_operand(nodes: &[Node]) -> &[Node] {
    nodes.split(Node::ends_operand).next().unwrap_or_default()
}

/// The expressions of a select list; `nodes` begins after SELECT.
fn selected(nodes: &[Node]) -> impl Iterator<Item = &[Node]> {
    let ends = ["from", "where", "union", "on", "order", "returning"];
    items(nodes.split(|node| node.is(&ends)).next().unwrap_or_default())
}

/// The columns and parameters that `expression` can evaluate to, and whether a condition decides.
fn results(expression: &[Node], is_conditional: bool) -> Vec<(&Node, bool)> {
    let node = match expression {
        [Node::Keyword("distinct"), rest @ ..] => return results(rest, is_conditional),
        [node]
        | [node, Node::Name(_)]
        | [node, Node::Keyword("as"), _]
        | [node, Node::Other('+' | '-'), Node::Keyword("interval"), ..] => node,
        _ => return Vec::new(),
    };
    let Some((function, content)) = node.call() else { return vec![(node, is_conditional)] };
    let (branches, is_conditional): (Vec<_>, _) = match (function.as_str(), content) {
        ("", [Node::Keyword("select"), rest @ ..]) => (selected(rest).collect(), is_conditional),
        ("", _) if items(content).count() == 1 => (vec![content], is_conditional),
        ("coalesce" | "ifnull" | "greatest" | "least" | "max" | "min" | "values", _) => {
            (items(content).collect(), is_conditional)
        }
        ("nullif", _) => (items(content).take(1).collect(), true),
        ("if" | "iif", _) => (items(content).skip(1).collect(), true),
        ("case", _) => {
            let starts = (0..content.len()).filter(|at| content[*at].is(&["then", "else"]));
            (starts.map(|at| first_operand(&content[at + 1..])).collect(), true)
        }
        _ => return Vec::new(),
    };
    branches.into_iter().flat_map(|branch| results(branch, is_conditional)).collect()
}

/// The tables that one query level reads or updates, each after its alias or name.
fn tables(nodes: &[Node]) -> Vec<(String, Table)> {
    let mut found: Vec<(String, Table)> = Vec::new();
    let (mut in_list, mut expects_table) = (false, false);
    for (at, node) in nodes.iter().enumerate() {
        match node {
            Node::Keyword("from" | "join" | "straight_join" | "update" | "using") => {
                (in_list, expects_table) = (true, true);
            }
            Node::Keyword("as" | "ignore" | "low_priority" | "or") => {}
            Node::Keyword(_) | Node::Comparison(_) => in_list = false,
            Node::Comma => expects_table = true,
            // SQLite's UPDATE OR REPLACE.
            Node::Name(_) if at > 0 && nodes[at - 1].is(&["or"]) => {}
            Node::Name(_) if in_list && expects_table => {
                expects_table = false;
                let Some(table) = node.table() else { continue };
                match &nodes[at + 1..] {
                    // An assignment of ON DUPLICATE KEY UPDATE.
                    [Node::Comparison(_), ..] => {}
                    [Node::Name(alias), ..] | [Node::Keyword("as"), Node::Name(alias), ..] => {
                        found.push((alias.concat(), table));
                    }
                    _ => found.push((table.name.clone(), table)),
                }
            }
            _ => expects_table = false,
        }
    }
    found
}

fn column(name: &[String], scope: &[(String, Table)]) -> Option<Destination> {
    let (column, qualifiers) = name.split_last()?;
    let is_meant = |alias: &str| qualifiers.last().is_none_or(|it| it.eq_ignore_ascii_case(alias));
    let tables = scope.iter().filter(|(alias, _)| is_meant(alias));
    Some(Destination::Named(tables.map(|(_, table)| table.clone()).collect(), column.clone()))
}

fn assign(
    expression: &[Node],
    destination: &Destination,
    is_range: bool,
    uses: &mut [Option<Use>],
) {
    for (node, is_conditional) in results(expression, false) {
        if let Node::Parameter(index) = node {
            let destination = destination.clone();
            uses[*index].get_or_insert(Use { destination, is_range, is_conditional });
        }
    }
}

/// Gives the parameters among `operands` the first column among them as their destination.
fn relate(
    operands: &[&[Node]],
    is_range: bool,
    scope: &[(String, Table)],
    uses: &mut [Option<Use>],
) {
    let destination = operands.iter().find_map(|operand| {
        let scope = match operand {
            [Node::Group(_, subquery)] => [&tables(subquery), scope].concat(),
            _ => scope.to_vec(),
        };
        results(operand, false).into_iter().find_map(|(node, _)| match node {
            Node::Name(name) => column(name, &scope),
            _ => None,
        })
    });
    if let Some(destination) = destination {
        operands.iter().for_each(|operand| assign(operand, &destination, is_range, uses));
    }
}

fn visit(nodes: &[Node], outer: &[(String, Table)], uses: &mut [Option<Use>]) {
    let inserted = visit_insert(nodes, uses).unwrap_or_default();
    let mut scope = [&tables(nodes), &inserted[..], outer].concat();
    for (at, node) in nodes.iter().enumerate() {
        let (before, after) = match &nodes[..at] {
            [before @ .., Node::Keyword("not")] | before => (before, &nodes[at + 1..]),
        };
        let left = before.rsplit(Node::ends_operand).next().unwrap_or_default();
        let right = first_operand(after);
        match (node, right) {
            // An upsert assigns to the inserted table, whatever its SELECT reads.
            (Node::Keyword("update"), _) => scope = [&inserted[..], &scope].concat(),
            (Node::Comparison(operator), _) => {
                let is_range = ["<", "<=", ">", ">="].contains(&operator.as_str());
                if let ([Node::Group(row, left)], [Node::Group(other, right)]) = (left, right)
                    && row.is_empty()
                    && other.is_empty()
                {
                    for (left, right) in items(left).zip(items(right)) {
                        relate(&[left, right], is_range, &scope, uses);
                    }
                }
                relate(&[left, right], is_range, &scope, uses);
            }
            (Node::Keyword("between"), _) => {
                let upper = first_operand(after.get(right.len() + 1..).unwrap_or_default());
                relate(&[left, right, upper], true, &scope, uses);
            }
            (Node::Keyword("in"), [Node::Group(_, list)]) => {
                items(list).for_each(|item| relate(&[left, item], false, &scope, uses));
            }
            _ => {}
        }
        if let Some((function, content)) = node.call() {
            if reads_time(&function, content) {
                assign(first_operand(content), &Destination::TimeFunction, false, uses);
            }
            visit(content, &scope, uses);
        }
    }
}

/// Whether MySQL reads the first argument as a time.
fn reads_time(function: &str, arguments: &[Node]) -> bool {
    match (function, arguments.last()) {
        ("cast" | "convert", Some(Node::Name(name) | Node::Group(name, _))) => {
            ["date", "datetime"].contains(&name.concat().to_lowercase().as_str())
        }
        _ => ["date", "date_add", "date_sub", "date_format", "timestamp"].contains(&function),
    }
}

/// Pairs the rows of an INSERT with its columns. Returns the names that its table has.
fn visit_insert(nodes: &[Node], uses: &mut [Option<Use>]) -> Option<Vec<(String, Table)>> {
    // INTO is optional on MySQL. REPLACE is not among the keywords because it is also a function.
    let start = match nodes.first()? {
        Node::Name(name) if name.concat().eq_ignore_ascii_case("replace") => 1,
        _ => nodes.iter().position(|node| node.is(&["insert", "into"]))?,
    };
    let start = (start..nodes.len()).find(|at| nodes[*at].is(&["into"])).unwrap_or(start);
    let start = (start..nodes.len()).find(|at| nodes[*at].table().is_some())?;
    let table = nodes[start].table()?;
    let ([_, Node::Keyword("as"), target, rest @ ..] | [target, rest @ ..]) = &nodes[start..]
    else {
        return None;
    };
    let mut rows: Vec<Vec<&[Node]>> = Vec::new();
    if rest.first()?.call().is_some_and(|(name, _)| name == "values" || name == "value") {
        let groups = rest.iter().take_while(|node| !matches!(node, Node::Keyword(_)));
        rows.extend(groups.filter_map(Node::call).map(|(_, row)| items(row).collect()));
    } else {
        let query = rest.first()?.call().map_or(rest, |(_, query)| query);
        let selects = (0..query.len()).filter(|at| query[*at].is(&["select"]));
        rows.extend(selects.map(|at| selected(&query[at + 1..]).collect()));
    }
    // After `*` the positions are unknown.
    let is_single = |expression: &&[Node]| match expression {
        [Node::Name(name)] => name.iter().all(|part| part != "*"),
        expression => !matches!(expression, [Node::Other('*')]),
    };
    for row in rows {
        for (index, expression) in row.into_iter().take_while(is_single).enumerate() {
            let destination = match target.call().map(|(_, list)| items(list).nth(index)) {
                None => Destination::Position(table.clone(), index),
                Some(Some([Node::Name(name)])) => {
                    Destination::Named(vec![table.clone()], name.last()?.clone())
                }
                Some(_) => continue,
            };
            assign(expression, &destination, false, uses);
        }
    }
    Some(vec![(target.table()?.name, table.clone()), ("excluded".to_owned(), table)])
}
