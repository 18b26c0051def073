// SPDX-License-Identifier: Apache-2.0

import CZooKeeper

// The functions that the C library calls on its own threads. Each converts its arguments to Swift values and passes
// them to the callback table.

/// Converts a number of ``CallbackTable`` to the context pointer that the library stores; it points to nothing.
func context(_ number: UInt) -> UnsafeMutableRawPointer? { unsafe UnsafeMutableRawPointer(bitPattern: number) }

private func complete(_ context: UnsafeRawPointer?, with reply: CallReply) {
    Traffic.received(reply)
    CallbackTable.shared.complete(UInt(bitPattern: context), with: reply)
}

let voidCompletion: @convention(c) (Int32, UnsafeRawPointer?) -> Void = { code, context in
    unsafe complete(context, with: CallReply(code: ServerCode(rawValue: code)))
}

let statCompletion: @convention(c) (Int32, UnsafePointer<Stat>?, UnsafeRawPointer?) -> Void = { code, stat, context in
    let stat = unsafe stat.map { unsafe NodeStat($0.pointee) }
    unsafe complete(context, with: CallReply(code: ServerCode(rawValue: code), stat: stat))
}

let stringCompletion: @convention(c) (Int32, UnsafePointer<CChar>?, UnsafeRawPointer?) -> Void = { code, _, context in
    unsafe complete(context, with: CallReply(code: ServerCode(rawValue: code)))
}

let nodeCompletion: @convention(c) (Int32, UnsafePointer<CChar>?, UnsafePointer<Stat>?, UnsafeRawPointer?) -> Void = {
    code,
    path,
    stat,
    context in
    let path = unsafe path.map { unsafe String(cString: $0) } ?? ""
    let stat = unsafe stat.map { unsafe NodeStat($0.pointee) }
    unsafe complete(context, with: CallReply(code: ServerCode(rawValue: code), path: path, stat: stat))
}

let dataCompletion:
    @convention(c) (Int32, UnsafePointer<CChar>?, Int32, UnsafePointer<Stat>?, UnsafeRawPointer?) -> Void = {
        code,
        value,
        count,
        stat,
        context in
        var data: [UInt8] = []
        // For a node without data, the length is -1.
        if let value = unsafe value, count > 0 {
            unsafe data = Array(UnsafeRawBufferPointer(start: value, count: Int(count)))
        }
        let stat = unsafe stat.map { unsafe NodeStat($0.pointee) }
        unsafe complete(context, with: CallReply(code: ServerCode(rawValue: code), stat: stat, data: data))
    }

let childrenCompletion:
    @convention(c) (Int32, UnsafePointer<String_vector>?, UnsafePointer<Stat>?, UnsafeRawPointer?) -> Void = {
        code,
        names,
        stat,
        context in
        var children: [String] = []
        if let vector = unsafe names?.pointee, unsafe vector.count > 0, let first = unsafe vector.data {
            let count = unsafe Int(vector.count)
            children.reserveCapacity(count)
            for index in 0..<count {
                if let name = unsafe first[index] { unsafe children.append(String(cString: name)) }
            }
        }
        let stat = unsafe stat.map { unsafe NodeStat($0.pointee) }
        unsafe complete(context, with: CallReply(code: ServerCode(rawValue: code), stat: stat, children: children))
    }

/// The callback for the watch on a node.
///
/// The library also calls it for each change of the session's state, which does not end the watch.
let nodeWatcher:
    @convention(c) (OpaquePointer?, Int32, Int32, UnsafePointer<CChar>?, UnsafeMutableRawPointer?) -> Void = {
        _,
        type,
        _,
        _,
        context in
        guard type != ZOO_SESSION_EVENT else { return }
        CallbackTable.shared.fire(UInt(bitPattern: context), isDeleted: type == ZOO_DELETED_EVENT)
    }

/// The callback for changes of a session's state.
let sessionWatcher:
    @convention(c) (OpaquePointer?, Int32, Int32, UnsafePointer<CChar>?, UnsafeMutableRawPointer?) -> Void = {
        _,
        type,
        state,
        _,
        context in
        guard type == ZOO_SESSION_EVENT else { return }
        CallbackTable.shared.changed(UInt(bitPattern: context), to: state)
    }

let logLine: @convention(c) (UnsafePointer<CChar>?) -> Void = { line in
    if let line = unsafe line { unsafe ClientLog.shared.take(String(cString: line)) }
}
