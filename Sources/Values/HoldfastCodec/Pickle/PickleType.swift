// SPDX-License-Identifier: Apache-2.0

/// How a ``PickleReader`` represents a Python type that is not plain data.
///
/// The type itself is never needed: these are rules for what the pickle says about its instances.
public enum PickleForm: Hashable, Sendable {
    /// The arguments of the constructor as a tuple: `namedtuple`, `NamedTuple`, dogpile's `CachedValue`.
    case tuple
    /// The attributes of the instance as a dictionary: data classes and most others.
    case attributes
    /// The only argument of the constructor: `Enum` as its value, `Counter` as a dictionary.
    case argument
    /// The time zone UTC, whatever the arguments: `pytz._UTC`.
    case utc
}

/// The names that a pickle of plain data can contain.
enum PickleType: Hashable {
    case datetime
    case date
    case time
    case timedelta
    case timezone
    case decimal
    case uuid
    case orderedDict
    case defaultDict
    case set
    case frozenset
    case bytes
    case bytearray
    /// `_codecs.encode`, with which protocols 0 to 2 write bytes.
    case encode
    /// `copyreg._reconstructor`, with which protocols 0 and 1 write instances.
    case reconstructor
    /// `object`, an argument of ``reconstructor``.
    case object
    /// A type that is only named as the default value of a `defaultdict`.
    case factory
    /// `zoneinfo.ZoneInfo`, and its function `_unpickle`.
    case zoneInfo
    /// `getattr` under this name, which is allowed only to find `ZoneInfo._unpickle`.
    case getattr(String)
    /// `pytz._p`, with a name and, unless the zone has only one, the offset in seconds.
    case pytzZone
    /// `pytz.FixedOffset`, with minutes.
    case pytzOffset
    /// A type that the program has added.
    case added(PickleForm)

    /// The type of a name such as `datetime.date`, or `nil` if it is not plain data.
    static func named(_ name: String) -> Self? { self.names[name] }

    /// The types of common libraries, for which a program can choose another form.
    static let ofLibraries: [String: Self] = [
        "django.utils.safestring.SafeString": .added(.argument), "django.utils.safestring.SafeText": .added(.argument),
        "markupsafe.Markup": .added(.argument), "collections.Counter": .added(.argument),
        "zoneinfo.ZoneInfo": .zoneInfo, "pytz._UTC": .added(.utc), "pytz._p": .pytzZone,
        "pytz.FixedOffset": .pytzOffset,
    ]

    /// The error for a name that is not plain data.
    static func refusal(of name: String) -> PickleError {
        var printer = PythonValuePrinter(limit: 200)
        printer.write(unquoted: name)
        return PickleError(.unsupportedName, message: "the pickle asks for \(printer.text), which is not plain data")
    }

    private static let names: [String: Self] = {
        var names: [String: Self] = [
            "datetime.datetime": .datetime, "datetime.date": .date, "datetime.time": .time,
            "datetime.timedelta": .timedelta, "datetime.timezone": .timezone, "decimal.Decimal": .decimal,
            "uuid.UUID": .uuid, "collections.OrderedDict": .orderedDict, "collections.defaultdict": .defaultDict,
            "_codecs.encode": .encode, "copyreg._reconstructor": .reconstructor,
            "copy_reg._reconstructor": .reconstructor,
        ]
        // Protocols 0 to 2 use the names of Python 2.
        for module in ["builtins", "__builtin__"] {
            let own: [String: Self] = [
                "set": .set, "frozenset": .frozenset, "bytes": .bytes, "bytearray": .bytearray, "object": .object,
            ]
            names["\(module).getattr"] = .getattr("\(module).getattr")
            for (name, type) in own { names["\(module).\(name)"] = type }
            for name in ["list", "dict", "tuple", "int", "long", "float", "str", "unicode", "bool"] {
                names["\(module).\(name)"] = .factory
            }
        }
        return names
    }()
}
