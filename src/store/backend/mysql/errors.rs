use crate::store::types::ErrorClass;

/// The numbers are from MariaDB's `errmsg-utf8.txt` and MySQL's `messages_to_clients.txt`.
pub fn classify_error_number(code: i64) -> ErrorClass {
    match code {
        // Out of disk space, memory or connections, or access denied.
        1021 | 1026 | 1030 | 1037 | 1038 | 1040 | 1041 | 1044 | 1045 | 1114 | 1203 | 1226 => {
            ErrorClass::Unavailable
        }
        // A snapshot conflict, lock timeout or deadlock.
        1020 | 1205 | 1213 => ErrorClass::Contended,
        // A read-only server, or a Galera node that is not ready.
        1047 | 1290 | 1792 | 1836 => ErrorClass::Unavailable,
        // A server shutdown, network error or killed connection.
        1053 | 1152..=1161 | 1927 => ErrorClass::ConnectionLost,
        // A value is missing, or a check is violated. 3819 is MySQL's, 4025 MariaDB's.
        1048 | 1364 | 3819 | 4025 => ErrorClass::Permanent,
        // A value does not fit.
        1264 | 1265 | 1292 | 1365 | 1366 | 1367 | 1406 | 1411 | 1441 | 1690 | 3140 | 3141 => {
            ErrorClass::Permanent
        }
        // A character is invalid, or missing from the column's character set.
        1300 | 1977 | 3854 | 3988 => ErrorClass::Permanent,
        // A number, time or geometry is invalid.
        1416 | 1525 | 1916..=1918 | 3020 | 3037 | 3616 | 3617 => ErrorClass::Permanent,
        // A JSON value is too large, missing or not convertible.
        3150 | 3151 | 3155..=3158 | 3665 | 3666 | 3669 | 3966 | 3967 => ErrorClass::Permanent,
        // A value does not fit a functional index.
        3751 | 3752 | 3903 | 3904 | 3907 => ErrorClass::Permanent,
        _ => ErrorClass::Transient,
    }
}
