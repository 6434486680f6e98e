import * as v from 'valibot'
import { toJson } from '../../../protocols/envelope/json/json.ts'
import type { Node } from '../../node/node.ts'
import type { Operations } from '../../system/control/types.ts'
import { parseParameters } from './parameters.ts'
import { toPlainMessage } from './plain-message.ts'

const number = v.optional(v.number())
const shape = {
  spread: v.object({ topic: v.string(), data: v.unknown(), ttl: number, fanout: number }),
  listen: v.object({ pattern: v.string(), count: number }),
  map: v.object({
    name: v.string(),
    key: v.optional(v.string()),
    value: v.optional(v.unknown()),
    delete: v.optional(v.boolean())
  }),
  watch: v.object({ name: v.string() })
}

const json = (value: unknown): unknown => (value === undefined ? undefined : toJson(value, '$').value)

/** Control operations behind `phoenix gossip`. A map that a command opens stays open on the node. */
export function gossipOperations(node: Node): Operations {
  return {
    gossipSpread: (params) => {
      const { topic, data, ttl, fanout } = parseParameters(shape.spread, params)
      return node.gossip.spread(topic, data, { ttl, fanout })
    },
    gossipListen: async function* (params, signal) {
      const { pattern, count = Number.POSITIVE_INFINITY } = parseParameters(shape.listen, params)
      let left = count
      if (left === 0) return
      for await (const { message, hops, origin } of node.gossip.listen(pattern, { signal })) {
        yield { message: toPlainMessage(message), hops, origin }
        if (--left === 0) return
      }
    },
    gossipMap: async (params) => {
      const { name, key, value, delete: isDeletion } = parseParameters(shape.map, params)
      const map = node.gossip.map(name)
      await map.ready
      if (key === undefined) return Array.from(map, ([key, value]) => ({ key, value: json(value) }))
      if (!isDeletion && value === undefined) return { key, value: json(map.get(key)) }
      if (!isDeletion) map.set(key, value)
      const result = isDeletion ? { key, deleted: map.delete(key) } : { key, value: json(map.get(key)) }
      await map.flush()
      return result
    },
    gossipWatch: async function* (params, signal) {
      const map = node.gossip.map(parseParameters(shape.watch, params).name)
      for await (const { key, value, origin } of map.watch({ signal })) yield { key, value: json(value), origin }
    }
  }
}
