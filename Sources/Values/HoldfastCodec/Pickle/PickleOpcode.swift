// SPDX-License-Identifier: Apache-2.0

/// The instructions of pickle protocols 0 to 5.
///
/// Source: `Lib/pickletools.py` of CPython.
enum PickleOpcode: UInt8 {
    // The frame of a pickle.
    case proto = 0x80
    case frame = 0x95
    case stop = 0x2E

    // Values.
    case none = 0x4E
    case newTrue = 0x88
    case newFalse = 0x89
    case int = 0x49
    case binInt = 0x4A
    case binInt1 = 0x4B
    case binInt2 = 0x4D
    case long = 0x4C
    case long1 = 0x8A
    case long4 = 0x8B
    case float = 0x46
    case binFloat = 0x47
    case unicode = 0x56
    case shortBinUnicode = 0x8C
    case binUnicode = 0x58
    case binUnicode8 = 0x8D
    case shortBinBytes = 0x43
    case binBytes = 0x42
    case binBytes8 = 0x8E
    case byteArray8 = 0x96
    case string = 0x53
    case binString = 0x54
    case shortBinString = 0x55

    // Containers.
    case mark = 0x28
    case emptyList = 0x5D
    case list = 0x6C
    case append = 0x61
    case appends = 0x65
    case emptyTuple = 0x29
    case tuple = 0x74
    case tuple1 = 0x85
    case tuple2 = 0x86
    case tuple3 = 0x87
    case emptyDict = 0x7D
    case dict = 0x64
    case setItem = 0x73
    case setItems = 0x75
    case emptySet = 0x8F
    case addItems = 0x90
    case frozenSet = 0x91

    // The stack and the memo.
    case pop = 0x30
    case popMark = 0x31
    case dup = 0x32
    case get = 0x67
    case binGet = 0x68
    case longBinGet = 0x6A
    case put = 0x70
    case binPut = 0x71
    case longBinPut = 0x72
    case memoize = 0x94

    // Types with a name.
    case global = 0x63
    case stackGlobal = 0x93
    case reduce = 0x52
    case newObj = 0x81
    case build = 0x62

    // What plain data does not need.
    case inst = 0x69
    case obj = 0x6F
    case newObjEx = 0x92
    case persid = 0x50
    case binPersid = 0x51
    case ext1 = 0x82
    case ext2 = 0x83
    case ext4 = 0x84
    case nextBuffer = 0x97
    case readOnlyBuffer = 0x98

    /// The name in `pickletools`, such as `NEWOBJ_EX`.
    var name: String {
        switch self {
        case .newObjEx: "NEWOBJ_EX"
        case .nextBuffer: "NEXT_BUFFER"
        case .readOnlyBuffer: "READONLY_BUFFER"
        default: "\(self)".uppercased()
        }
    }
}
