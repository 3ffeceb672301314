//! The status codes of gRPC, with their numbers and their names in Go. Each call ends with a
//! [`Code`], which is sent to the client and counted in the metrics.

/// Generates [`Code`] from rows with a variant, its number and its name.
macro_rules! codes {
    ($($variant:ident = $number:literal, $name:literal;)*) => {
        /// A gRPC status code (grpc/codes/codes.go). Numbers and names are part of the protocol.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        #[repr(u8)]
        pub enum Code { $($variant = $number,)* }

        impl Code {
            pub const COUNT: usize = [$($number),*].len();

            /// All codes in the order of their numbers.
            pub const ALL: [Self; Self::COUNT] = [$(Self::$variant),*];

            /// Returns the decimal number for the header `grpc-status`.
            #[inline]
            pub const fn digits(self) -> &'static str {
                match self { $(Self::$variant => stringify!($number),)* }
            }

            /// Returns Go's name of the code: the label `grpc_code` of the metrics, and the name
            /// that etcd's clients print.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)* }
            }
        }
    };
}

codes! {
    Ok = 0, "OK";
    Canceled = 1, "Canceled";
    Unknown = 2, "Unknown";
    InvalidArgument = 3, "InvalidArgument";
    DeadlineExceeded = 4, "DeadlineExceeded";
    NotFound = 5, "NotFound";
    AlreadyExists = 6, "AlreadyExists";
    PermissionDenied = 7, "PermissionDenied";
    ResourceExhausted = 8, "ResourceExhausted";
    FailedPrecondition = 9, "FailedPrecondition";
    Aborted = 10, "Aborted";
    OutOfRange = 11, "OutOfRange";
    Unimplemented = 12, "Unimplemented";
    Internal = 13, "Internal";
    Unavailable = 14, "Unavailable";
    DataLoss = 15, "DataLoss";
    Unauthenticated = 16, "Unauthenticated";
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_are_in_the_order_of_their_numbers() {
        for (number, code) in Code::ALL.iter().enumerate() {
            assert_eq!(*code as usize, number);
            assert_eq!(code.digits(), number.to_string());
        }
    }
}
