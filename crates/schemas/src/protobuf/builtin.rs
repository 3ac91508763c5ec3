//! Declarations for the imports that serializers use without registering them, apart from
//! `google/protobuf/`.

pub(super) fn source(name: &str) -> Option<String> {
    let (dir, file) = name.strip_suffix(".proto")?.rsplit_once('/')?;
    let body = match (dir, file) {
        ("confluent", "meta") => {
            let extensions = [
                ("File", "file"),
                ("Message", "message"),
                ("Field", "field"),
                ("Enum", "enum"),
                ("EnumValue", "enum_value"),
            ]
            .map(|(target, name)| {
                format!("extend google.protobuf.{target}Options {{ Meta {name}_meta = 1088; }}")
            });
            import("descriptor")
                + &message("Meta", "string doc;map<string, string> params;repeated string tags")
                + &extensions.concat()
        }
        ("confluent/type" | "confluent/types", "decimal") => {
            message("Decimal", "bytes value;uint32 precision;int32 scale")
        }
        ("confluent/type", "variant") => message("Variant", "bytes metadata;bytes value"),
        ("google/type", _) => google_type(file)?,
        _ => return None,
    };
    let package = dir.trim_end_matches('s').replace('/', ".");
    Some(format!("syntax = \"proto3\"; package {package}; {body}"))
}

fn google_type(file: &str) -> Option<String> {
    Some(match file {
        "calendar_period" => enumeration(
            "CalendarPeriod",
            "CALENDAR_PERIOD_UNSPECIFIED DAY WEEK FORTNIGHT MONTH QUARTER HALF YEAR",
        ),
        "color" => {
            import("wrappers")
                + &message(
                    "Color",
                    "float red;float green;float blue;google.protobuf.FloatValue alpha",
                )
        }
        "date" => message("Date", "int32 year;int32 month;int32 day"),
        "datetime" => {
            import("duration")
                + "message DateTime { int32 year = 1; int32 month = 2; int32 day = 3;
                   int32 hours = 4; int32 minutes = 5; int32 seconds = 6; int32 nanos = 7;
                   oneof time_offset {
                     google.protobuf.Duration utc_offset = 8; TimeZone time_zone = 9; } }"
                + &message("TimeZone", "string id;string version")
        }
        "dayofweek" => enumeration(
            "DayOfWeek",
            "DAY_OF_WEEK_UNSPECIFIED MONDAY TUESDAY WEDNESDAY THURSDAY FRIDAY SATURDAY SUNDAY",
        ),
        "decimal" => message("Decimal", "string value"),
        "expr" => {
            message("Expr", "string expression;string title;string description;string location")
        }
        "fraction" => message("Fraction", "int64 numerator;int64 denominator"),
        "interval" => {
            import("timestamp")
                + &message(
                    "Interval",
                    "google.protobuf.Timestamp start_time;google.protobuf.Timestamp end_time",
                )
        }
        "latlng" => message("LatLng", "double latitude;double longitude"),
        "localized_text" => message("LocalizedText", "string text;string language_code"),
        "money" => message("Money", "string currency_code;int64 units;int32 nanos"),
        "month" => enumeration(
            "Month",
            "MONTH_UNSPECIFIED JANUARY FEBRUARY MARCH APRIL MAY JUNE JULY AUGUST SEPTEMBER \
             OCTOBER NOVEMBER DECEMBER",
        ),
        "phone_number" => format!(
            "message PhoneNumber {{ {}
               oneof kind {{ string e164_number = 1; ShortCode short_code = 2; }}
               string extension = 3; }}",
            message("ShortCode", "string region_code;string number")
        ),
        "postal_address" => message(
            "PostalAddress",
            "int32 revision;string region_code;string language_code;string postal_code;\
             string sorting_code;string administrative_area;string locality;string sublocality;\
             repeated string address_lines;repeated string recipients;string organization",
        ),
        "quaternion" => message("Quaternion", "double x;double y;double z;double w"),
        "timeofday" => message("TimeOfDay", "int32 hours;int32 minutes;int32 seconds;int32 nanos"),
        _ => return None,
    })
}

fn import(file: &str) -> String {
    format!("import \"google/protobuf/{file}.proto\";")
}

/// Numbers the fields from 1.
fn message(name: &str, fields: &str) -> String {
    format!("message {name} {{ {} }}", numbered(fields, ';', 1))
}

/// Numbers the values from 0.
fn enumeration(name: &str, values: &str) -> String {
    format!("enum {name} {{ {} }}", numbered(values, ' ', 0))
}

fn numbered(items: &str, separator: char, first: u32) -> String {
    items
        .split(separator)
        .zip(first..)
        .map(|(item, number)| format!("{item} = {number};"))
        .collect()
}
