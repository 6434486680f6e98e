/** The control operations behind `phoenix positions` and the dashboard's list of positions. */

import * as v from 'valibot'
import type { PositionRecord } from '../../../protocols/replicated-topics/messages.ts'
import type { Positions, SubscribeFrom } from '../../pubsub/common/types.ts'
import type { Operations } from '../../system/control/types.ts'
import { parseParameters } from './parameters.ts'

const MAX_SHOWN = 500
/** The page polls, so it reports a missing quorum sooner than a command does. */
const READ_TIMEOUT_MS = 4_000

const text = v.optional(v.string())
const wait = { timeout: v.optional(v.number()) }
const shape = {
  list: v.object({ ...wait, filter: text }),
  one: v.object({ ...wait, pattern: v.string(), queue: text, agent: text, name: text, from: v.optional(v.unknown()) })
}

export function positionOperations(positions: Positions): Operations {
  return {
    positions: (params, signal) => positions.list({ timeout: parseParameters(shape.list, params).timeout, signal }),
    declarePosition: (params, signal) => {
      const { timeout, from, ...position } = parseParameters(shape.one, params)
      return positions.declare(position, { from: from as SubscribeFrom | undefined, timeout, signal })
    },
    deletePosition: (params, signal) => {
      const { timeout, ...position } = parseParameters(shape.one, params)
      return positions.delete(position, { timeout, signal })
    },
    dashboardPositions: async (params, signal) => {
      const filter = parseParameters(shape.list, params).filter?.toLowerCase() ?? ''
      const found: PositionRecord[] = []
      for await (const one of positions.list({ timeout: READ_TIMEOUT_MS, signal }))
        if ([one.agent, one.queue, one.name, one.pattern].some((name) => name?.toLowerCase().includes(filter)))
          found.push(one)
      return { positions: found.sort((a, b) => b.lag - a.lag).slice(0, MAX_SHOWN), total: found.length }
    }
  }
}
