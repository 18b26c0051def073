// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache
import HoldfastOperators
import HoldfastRedisCache
import Testing

/// A program that knows neither epochs nor the index of tags, with its script for invalidations.
package struct ReleasedCache: Sendable {
    private let bench: CacheBench

    package init(_ bench: CacheBench) { self.bench = bench }

    /// Invalidates entries of the namespace `n`.
    package func invalidate(_ scope: InvalidationScope) throws {
        let marks = self.bench.at("{n}:m")
        let call =
            switch scope {
            case .all: ["1", marks, "all", "600000", ""]
            case .prefix(let prefix): ["1", marks, "prefix", "600000", prefix]
            case .tag(let tag): ["2", marks, self.bench.at("{n}:t:\(tag)"), "tag", "600000", ""]
            }
        try #require(UInt64(try self.bench.ask(marks, ["EVAL", Self.script] + call)) != nil)
    }

    /// Writes an entry under the current mark, which is 0 without marks.
    package func set(_ key: String, tags: [String] = []) async throws {
        let write = CacheBench.entry(key, under: UInt64(try self.marks().first?[1] ?? "0") ?? 0, tags: tags)
        _ = try await self.bench.tier.put(write)
    }

    /// Whether the program takes an entry for valid.
    package func admits(_ key: String) async throws -> Bool {
        let found = try await TierInspector(self.bench.tier, namespace: "n").inspect([key])[0]
        guard case .entry(let envelope, _) = found.content else { return false }
        let lines = try self.marks()
        var marks = lines.prefix(1).map { $0[2] } + lines.dropFirst().filter { key.hasPrefix($0[3]) }.map { $0[0] }
        for tag in envelope.tags.map({ self.bench.at("{n}:t:\($0)") }) {
            marks.append(try self.bench.ask(tag, ["GET", tag]))
        }
        return marks.allSatisfy { UInt64($0) ?? 0 <= envelope.generation }
    }

    /// The words of each line of the marks.
    private func marks() throws -> [[String]] {
        let key = self.bench.at("{n}:m")
        let text = try self.bench.ask(key, ["GET", key])
        guard text.hasPrefix("HFC1M") else { return [] }
        return text.split(separator: "\n").map { $0.split(separator: " ").map(String.init) }
    }

    private static let script = #"""
        local HIGHEST_VERSION, MAXIMUM_PREFIXES = 9007199254740990, 64
        local ZERO = '00000000000000000000'
        local time = redis.call('TIME')
        local now = tonumber(time[1]) * 1000000 + tonumber(time[2])
        local function is_foreign(reply) return type(reply) == 'table' and string.find(reply.err, 'WRONGTYPE', 1, true) end
        local function read(key)
          local reply = redis.pcall('GET', key)
          if is_foreign(reply) or reply == '' then return 'foreign' end
          if type(reply) == 'table' then return nil, reply end
          return reply or ''
        end
        local scope, keep, prefix = ARGV[1], tonumber(ARGV[2]), ARGV[3]
        local marks, failure = read(KEYS[1])
        if failure then return failure end
        local current, all, kept = 0, '0000000000000000', {}
        local is_damaged = marks ~= ''
        local first, second = string.match(marks, '^HFC1M (%d%d%d%d%d%d%d%d%d%d%d%d%d%d%d%d) (%d%d%d%d%d%d%d%d%d%d%d%d%d%d%d%d)\n')
        if first and tonumber(first) < HIGHEST_VERSION then
          current, all = tonumber(first), second
          is_damaged = tonumber(all) > current
          local at = 41
          while at <= #marks and not is_damaged do
            local one, ends, length = string.match(marks, '^(%d%d%d%d%d%d%d%d%d%d%d%d%d%d%d%d) (%d%d%d%d%d%d%d%d%d%d%d%d%d%d%d%d) (%d%d%d%d) ', at)
            local text = at + 39
            local next = text + tonumber(length or '0') + 1
            if not one or tonumber(one) > current or string.sub(marks, next - 1, next - 1) ~= '\n' then
              is_damaged = true
            else
              local is_longer = string.sub(marks, text, next - 2):sub(1, #prefix) == prefix
              if tonumber(ends) > now and not (scope == 'prefix' and is_longer) then
                kept[#kept + 1] = string.sub(marks, at, next - 1)
              end
              at = next
            end
          end
        end
        if scope == 'tag' then
          local tag, refusal = read(KEYS[2])
          if refusal then return refusal end
          local known = tonumber(string.match(tag, '^%d%d%d%d%d%d%d%d%d%d%d%d%d%d%d%d$') or '0')
          if known < HIGHEST_VERSION then current = math.max(current, known) end
        end
        local mark = math.max(current + 1, now)
        local text = string.format('%016.0f', mark)
        if is_damaged then all, kept = text, {} end
        if scope == 'prefix' and (prefix == '' or #kept >= MAXIMUM_PREFIXES) then scope = 'all' end
        if scope == 'all' then
          all, kept = text, {}
        elseif scope == 'prefix' then
          local ends = string.format('%016.0f', now + keep * 1000)
          kept[#kept + 1] = text .. ' ' .. ends .. ' ' .. string.format('%04d', #prefix) .. ' ' .. prefix .. '\n'
        else
          redis.call('SET', KEYS[2], text, 'PX', math.max(keep, redis.call('PTTL', KEYS[2])))
        end
        marks = 'HFC1M ' .. text .. ' ' .. all .. '\n' .. table.concat(kept)
        redis.call('SET', KEYS[1], marks, 'PX', math.max(keep, redis.call('PTTL', KEYS[1])))
        return mark
        """#
}
