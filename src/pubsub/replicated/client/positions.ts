/** `node.positions`: lists, declares and deletes the positions that the topics group keeps. */

import { MeshError } from '../../../../protocols/errors.ts'
import { MAX_AGENT_CHARS } from '../../../../protocols/replicated-topics/constants.ts'
import type { ConsumerName, DeclareReply, PositionsReply } from '../../../../protocols/replicated-topics/messages.ts'
import { optionError } from '../../../base/core/option-errors.ts'
import { validatePattern } from '../../../base/core/topic.ts'
import { type CallOptions, DEFAULT_TIMEOUT_MS } from '../../../consensus/paged/leader-client.ts'
import { checkWait, checkWaitKeys } from '../../../messaging/options/options.ts'
import type { WaitOptions } from '../../../messaging/types.ts'
import { checkSubscribe } from '../../common/options.ts'
import type { PositionName, Positions, SubscribeFrom } from '../../common/types.ts'
import type { CursorDeletion } from '../../core/interest.ts'
import { logStartOf } from '../../log/log-start.ts'
import { locateFrom } from './log-start.ts'
import type { TopicClient } from './topic-client.ts'

/** `client` throws unless the node is running. `deleteInLogs` deletes a position's cursors in the publishers' logs. */
export function positionsOf(
  client: () => TopicClient,
  deleteInLogs: (deletion: CursorDeletion) => Promise<boolean>
): Positions {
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
      const from = logStartOf({ from: options.from, durable: 'replicated' })
      const start = await locateFrom(from, (call) => client().call(call, wait))
      return client().call<DeclareReply>({ op: 'declare', ...name, after: start?.after, since: start?.since }, wait)
    },
    async delete(position, options = {}) {
      const [name, wait] = [consumerNameOf(position), waitOf(options)]
      const { agent, queue, pattern } = position
      const deleting = client()
      const isInLog = await deleteInLogs({ agent, queue, pattern, name: position.name })
      // A mesh without a control plane has only the positions of `durable: true`.
      if (isInLog && !deleting.leader.hasTarget) return true
      return (await deleting.call<boolean>({ op: 'delete', ...name }, wait).catch(explainUnknown)) || isInLog
    }
  }
}

/** Without a control plane, the likely cause is a wrong name. */
function explainUnknown(error: MeshError): never {
  if (error.code !== 'ERR_NO_CONSENSUS') throw error
  const message =
    "This node's log has no such position, and the mesh has no control plane that could keep one. " +
    'Check its pattern and names, and that its subscription is closed.'
  throw new MeshError(error.code, message, { cause: error })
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
