//! The database backends, and a macro that runs a test on each.

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    Sqlite,
    Postgres,
    Mysql,
}

/// Generates one test per function in each of the modules `sqlite`, `postgres` and `mysql`.
#[macro_export]
macro_rules! on_each_database {
    ($($name:ident),* $(,)?) => {
        mod sqlite {
            $(#[test] fn $name() { $crate::common::block_on(super::$name($crate::common::Kind::Sqlite)) })*
        }
        mod postgres {
            $(#[test] fn $name() { $crate::common::block_on(super::$name($crate::common::Kind::Postgres)) })*
        }
        mod mysql {
            $(#[test] fn $name() { $crate::common::block_on(super::$name($crate::common::Kind::Mysql)) })*
        }
    };
}
