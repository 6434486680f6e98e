/** `node.positions`: lists, declares and deletes the positions that the topics group keeps. */

import { MAX_AGENT_CHARS } from '../../../../protocols/replicated-topics/constants.ts'
import type { ConsumerName, DeclareReply, PositionsReply } from '../../../../protocols/replicated-topics/messages.ts'
import { optionError } from '../../../base/core/option-errors.ts'
import { validatePattern } from '../../../base/core/topic.ts'
import { type CallOptions, DEFAULT_TIMEOUT_MS } from '../../../consensus/paged/leader-client.ts'
import { checkWait, checkWaitKeys } from '../../../messaging/options/options.ts'
import type { WaitOptions } from '../../../messaging/types.ts'
import { checkSubscribe } from '../../common/options.ts'
import type { PositionName, Positions, SubscribeFrom } from '../../common/types.ts'
import { logStartOf } from '../../log/log-start.ts'
import { locateFrom } from './log-start.ts'
import type { TopicClient } from './topic-client.ts'

/** `client` throws unless the node is running. */
export function positionsOf(client: () => TopicClient): Positions {
  return {
    async *list(options = {}) {
      const wait = waitOf(options)
      let after: string | undefined
      do {
        const { positions, next } = await client().call<PositionsReply>({ op: 'positions', after }, wait)
        yield* positions
        after = next
      } while (after !== undefined)
    },
    async declare(position, options = {}) {
      const wait = waitOf(options, 'from')
      const name = consumerNameOf(position, options.from)
      const start = await locateFrom(logStartOf(options.from), (call) => client().call(call, wait))
      const reply = await client().call<DeclareReply>(
        { op: 'declare', ...name, after: start?.after, since: start?.since },
        wait
      )
      client().reportSkipped(name, reply.skipped)
      return reply
    },
    delete: async (position, options = {}) =>
      client().call({ op: 'delete', ...consumerNameOf(position) }, waitOf(options))
  }
}

function waitOf(options: WaitOptions, ...more: string[]): CallOptions {
  checkWait(options)
  checkWaitKeys(options, ...more)
  return { timeout: options.timeout, stallTimeout: DEFAULT_TIMEOUT_MS, signal: options.signal }
}

function consumerNameOf(position: PositionName, from?: SubscribeFrom): ConsumerName {
  const { agent, queue, name, pattern } = Object(position) as PositionName
  validatePattern(pattern)
  if (Object(position).from !== undefined) throw optionError('from', 'belongs in the second argument of declare()')
  if ((agent === undefined) === (queue === undefined))
    throw optionError('position', 'must have either "queue", or "agent" and "name"')
  if (
    agent !== undefined &&
    !(typeof agent === 'string' && agent !== '' && agent.length <= MAX_AGENT_CHARS && agent.isWellFormed())
  )
    throw optionError('agent', 'must be a string of 1 to 255 characters')
  checkSubscribe({ durable: 'replicated', queue, name, from })
  return { agent: agent ?? '', name: name ?? '', pattern, queue }
}
