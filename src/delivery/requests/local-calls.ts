import { MeshError } from '../../../protocols/errors.ts'
import { IntrusiveSet } from '../../base/core/collections/intrusive-set.ts'
import { TimerQueue } from '../../base/timer-queue.ts'
import type { Requester } from '../../messaging/calls/client-call.ts'
import { LocalCall } from '../../messaging/calls/local-call.ts'
import type { Serve } from '../../messaging/calls/served-call.ts'
import { Draft, type MessageBuilder } from '../../messaging/outgoing/message-builder.ts'
import { type CallerComponents, isUnshared, leave, type OutgoingRequest, streamOf } from './outgoing-request.ts'

/** Sends and times out the requests that use no link: those to local agents and to external hosts. */
export class LocalCalls {
  readonly #components: CallerComponents
  readonly #open = new IntrusiveSet<LocalCall>()
  readonly #deadlines: TimerQueue<LocalCall>

  constructor(components: CallerComponents) {
    this.#components = components
    this.#deadlines = new TimerQueue(components.clock, (call) => this.#late(call), true)
  }

  #late(call: LocalCall): void {
    const now = this.#components.clock.monotonic()
    const left = call.timeout === undefined ? 0 : call.timeLeft(call.timeout, now)
    if (left >= 1) {
      call.at = now + left
      this.#deadlines.add(call)
    } else call.cancel(new MeshError('ERR_TIMEOUT', 'no reply within the timeout'))
  }

  stop(): void {
    this.#deadlines.stop()
    for (const call of this.#open.values()) call.cancel(new MeshError('ERR_STOPPED', 'The node is stopped.'))
  }

  /** `serve` belongs to `peer`. A single reply goes to `asker`, and a stream to the call's `reader`. */
  send(peer: string, serve: Serve, question: OutgoingRequest, asker: Requester): LocalCall {
    const { template, data, options, deadline, stream } = question
    const { messageBuilder, bus, self, sent } = this.#components
    const source = streamOf(data)
    const draft = new Draft(template.attributes)
    messageBuilder.stamp(draft, template.attributes, options.overrides)
    const message = messageBuilder.local(draft, source === undefined ? data : undefined)
    if (!options.internal) sent.asked(draft, peer, undefined)
    const due = deadline ?? Number.POSITIVE_INFINITY
    const call = new LocalCall(message, self, stream, due, messageBuilder, bus, asker, this.#settled)
    if (source !== undefined)
      message.carry(isUnshared(source) ? lent(source, call) : copies(source, messageBuilder, call))
    call.streamed = source !== undefined
    if (options.timeout === undefined) call.timeout = question.timeout
    if (peer === self) call.started = false
    this.#open.add(call)
    if (deadline !== undefined) this.#deadlines.add(call)
    bus.post(() => {
      if (!call.finished) serve(call)
    })
    return call
  }

  readonly #settled = (call: LocalCall): void => {
    this.#open.delete(call)
    this.#deadlines.remove(call)
  }
}

function lent(source: AsyncIterable<unknown>, call: LocalCall): AsyncIterable<unknown> {
  const items = source[Symbol.asyncIterator]()
  call.onFinished = () => leave(items)
  return { [Symbol.asyncIterator]: () => items }
}

/**
 * Copies a request body for the handler. If the source throws, the caller gets that error and the handler only
 * `ERR_ABORTED`, as over a link.
 */
async function* copies(
  source: AsyncIterable<unknown>,
  messageBuilder: MessageBuilder,
  call: LocalCall
): AsyncIterable<unknown> {
  try {
    const items = source[Symbol.asyncIterator]()
    call.onFinished = () => leave(items)
    for await (const item of { [Symbol.asyncIterator]: () => items }) yield messageBuilder.copy(item)
  } catch (error) {
    const reason = new MeshError('ERR_ABORTED', "The request's data stream failed.")
    call.cancel(reason, error)
    throw reason
  }
}
