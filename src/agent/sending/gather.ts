/** Implements `agent.gather()`, which sends one request to every instance of an agent. */

import { setMaxListeners } from 'node:events'
import type { Message, Payload } from '../../../protocols/envelope/message/message.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { cancellableIterable } from '../../base/cancellable-iterable.ts'
import { invalidOption } from '../../base/core/option-errors.ts'
import { aborted } from '../../base/deadline.ts'
import { matchingMembers } from '../../delivery/sender/scheduled/copy-targets.ts'
import { checkMessage, checkRequestOptions, partsOf } from '../../messaging/options/options.ts'
import type { MessageOptions, Target } from '../../messaging/types.ts'
import type { AgentNode } from '../agent-port.ts'

/** `timeout` applies to each instance. Its default is that of `request()`. */
export type GatherOptions = MessageOptions

/** The answer of one instance. `instance` is undefined for a host that is known only through the directory. */
export type GatherResult = { readonly peer: string; readonly instance: string | undefined } & (
  | { readonly reply: Message<Payload>; readonly error?: undefined }
  | { readonly reply?: undefined; readonly error: MeshError }
)

/** Throws `ERR_CONFIG` naming the option. */
export function checkGatherOptions(options: GatherOptions): void {
  if (typeof options !== 'object' || options === null) throw invalidOption('options', 'an object')
  const key = ['key', 'idempotent', 'to'].find((name) => name in options)
  if (key !== undefined) {
    const message = `gather() has no option "${key}": it asks every instance once.`
    throw new MeshError('ERR_CONFIG', message, { details: { key } })
  }
  if (options.type !== undefined && (typeof options.type !== 'string' || options.type === ''))
    throw invalidOption('type', 'a non-empty string')
  checkRequestOptions(options)
  checkMessage(options)
}

/** Scatter-gather. The requests leave when iteration starts, and unanswered ones are cancelled when it ends. */
export function gather(
  resolver: AgentNode['resolver'],
  target: Target,
  { signal: callerSignal, timeout }: GatherOptions,
  defaultTimeout: number,
  request: (member: Target, signal: AbortSignal) => Promise<Message<Payload>>
): AsyncIterableIterator<GatherResult, void> {
  const { name } = partsOf(target)
  return cancellableIterable(callerSignal, async function* (signal) {
    if (signal.aborted) throw aborted(signal)
    if (resolver.members(name).length === 0 && resolver.awaitsReturn(name) && !resolver.placed.has(name))
      await resolver.absent.wait(name, undefined, { signal, timeout: timeout ?? defaultTimeout })
    const listing = resolver.whenListed({ ...partsOf(target), name }, { signal, timeout })
    if (listing !== undefined) await listing
    const members = matchingMembers(resolver.recipients(name), { ...partsOf(target), name })
    // Every request listens to this signal.
    setMaxListeners(0, signal)
    const arrivals = members.map(() => Promise.withResolvers<GatherResult>())
    let arrived = 0
    for (const { peer, instance } of members) {
      // `Promise.resolve` shows the cycle detector that the request is awaited.
      Promise.resolve(request({ name, peer, instance }, signal)).then(
        (reply) => arrivals[arrived++]!.resolve({ peer, instance, reply }),
        (error: MeshError) => arrivals[arrived++]!.resolve({ peer, instance, error })
      )
    }
    for (const { promise } of arrivals) {
      const result = await promise
      if (signal.aborted) throw aborted(signal)
      yield result
    }
  })
}
