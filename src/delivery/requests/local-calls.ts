import { MeshError } from '../../../protocols/errors.ts'
import { IntrusiveSet } from '../../base/core/collections/intrusive-set.ts'
import type { Clock } from '../../base/ports.ts'
import { TimerQueue } from '../../base/timer-queue.ts'
import type { Requester } from '../../messaging/calls/client-call.ts'
import { LocalCall } from '../../messaging/calls/local-call.ts'
import type { Serve } from '../../messaging/calls/served-call.ts'
import { Draft, type MessageBuilder } from '../../messaging/outgoing/message-builder.ts'
import type { CallerComponents, OutgoingRequest } from './outgoing-request.ts'
import type { RequestBody } from './request-body.ts'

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
    const { template, data, body, options, deadline, stream } = question
    const { messageBuilder, bus, self, sent, clock } = this.#components
    const draft = new Draft(template.attributes)
    messageBuilder.stamp(draft, template.attributes, options.overrides)
    const message = messageBuilder.local(draft, data)
    if (!options.internal) sent.asked(draft, peer, undefined)
    const due = deadline ?? Number.POSITIVE_INFINITY
    const call = new LocalCall(message, self, stream, due, messageBuilder, bus, asker, this.#settled)
    if (body !== undefined) message.carry(partsFor(call, body, messageBuilder, clock))
    call.streamed = body !== undefined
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

/**
 * The body as the handler reads it. As over a link, the loop throws if the call ends before the body does. If the source
 * throws, the caller gets that error and the handler only `ERR_ABORTED`.
 *
 * A default timeout starts again when the handler starts and with each part, as in `ServedRemoteCall`. Nothing reads
 * ahead here, so a part counts when the handler takes it.
 */
function partsFor(
  call: LocalCall,
  body: RequestBody,
  messageBuilder: MessageBuilder,
  clock: Clock
): AsyncIterable<unknown> {
  call.onStarted = () => call.renewTimeout(clock.monotonic())
  let interrupt: ((reason: unknown) => void) | undefined
  call.onFinished = () => {
    interrupt?.(call.reason)
    body.close()
  }
  const next = (): Promise<IteratorResult<unknown>> =>
    new Promise((resolve, reject) => {
      interrupt = reject
      Promise.resolve(body.parts.next()).then(resolve, reject)
    })
  async function* read(): AsyncGenerator<unknown> {
    try {
      while (!call.finished) {
        const { done, value } = await next()
        if (done === true) return
        call.renewTimeout(clock.monotonic())
        yield body.isUnshared ? value : messageBuilder.copy(value)
      }
    } catch (error) {
      call.cancel(new MeshError('ERR_ABORTED', "The request's data stream failed."), error)
    } finally {
      interrupt = undefined
      body.close()
    }
    throw call.reason
  }
  return read()
}
