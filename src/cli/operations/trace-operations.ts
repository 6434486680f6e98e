/** The operations behind `phoenix trace` and `phoenix request --trace`. */

import * as v from 'valibot'
import type { Node } from '../../node/node.ts'
import type { Operations } from '../../system/control/types.ts'
import { systemRng } from '../../system/random.ts'
import { parseParameters } from './parameters.ts'

const shape = {
  trace: v.object({ id: v.string() }),
  traces: v.object({ failed: v.optional(v.boolean()) })
}

export function traceOperations(node: Node): Operations {
  return {
    trace: async (params, signal) => {
      const { id } = parseParameters(shape.trace, params)
      await using observer = await node.observe()
      return await observer.traces.get(id, { signal })
    },
    traces: async (params) => {
      const query = parseParameters(shape.traces, params)
      await using observer = await node.observe()
      return await observer.traces.list(query)
    }
  }
}

/** A new trace, and the `trace` option that makes a call its sampled root. */
export function sampledTrace(): { traceId: string; trace: { traceparent: string } } {
  const [traceId, spanId] = [16, 8].map((bytes) => Buffer.from(systemRng.bytes(bytes)).toString('hex'))
  return { traceId: traceId!, trace: { traceparent: `00-${traceId}-${spanId}-01` } }
}
