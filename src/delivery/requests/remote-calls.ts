import { type Lane, PROGRESS_BYTES } from '../../../protocols/framing/constants.ts'
import { senderOf } from '../../../protocols/point-to-point/messages.ts'
import { MOVE_ABOVE_BYTES, PROTOCOL } from '../../../protocols/request-response/constants.ts'
import type { StreamLink } from '../../links/link.ts'
import type { Transfer } from '../../links/progress.ts'
import type { ClientCall, Requester, ShouldMove } from '../../messaging/calls/client-call.ts'
import type { Template } from '../../messaging/options/templates.ts'
import { Draft } from '../../messaging/outgoing/message-builder.ts'
import { hasCode } from '../failures.ts'
import { isRealTime, laneFor } from '../sender/sends/send-policy.ts'
import { LinkFullError } from './link-waiters.ts'
import type { CallerComponents, CallOptions, OutgoingRequest } from './outgoing-request.ts'
import type { RequestBody } from './request-body.ts'

/** Sends requests to other nodes over links or datagrams. A call fails when its link closes. */
export class RemoteCalls {
  readonly #components: CallerComponents
  /** The end of each link's latest request that was not small. */
  readonly #latestLarger = new WeakMap<StreamLink, Transfer>()

  constructor(components: CallerComponents) {
    this.#components = components
  }

  /** A single reply goes to `asker`, and a stream to the call's `reader`. */
  send(peer: string, question: OutgoingRequest, asker: Requester): ClientCall {
    const { template, data, body, options, deadline, stream } = question
    const { links, datagrams, messageBuilder, requests, paths, sent } = this.#components
    const draft = new Draft(template.attributes)
    messageBuilder.stamp(draft, template.attributes, options.overrides)
    // A worker may return the request, and the caller may have modified its data by then.
    messageBuilder.encodeOwned(draft, data)
    const lone = body === undefined && !stream
    if (lone && isRealTime(paths, peer, draft) && datagrams?.takes(peer, draft)) {
      return datagrams.request(peer, draft, asker, deadline, sent.asked(draft, peer, 'datagram'))
    }
    const lane = body === undefined ? laneFor(template.lane, draft.data) : laneOfStream(template.lane)
    const forBulk = paths.transport(peer, 'bulk')
    // High priority keeps its lane, but a streamed body needs the transport for bulk data.
    const transport = body === undefined ? paths.transport(peer, lane) : forBulk
    let link = links.to(peer, PROTOCOL, lane, transport, template.securitySpec)
    const isSmall = draft.data.length <= PROGRESS_BYTES
    if (lane === 'normal' && isSmall && this.#hasBacklog(link))
      link = links.to(peer, PROTOCOL, lane, transport, template.securitySpec, true)
    messageBuilder.fit(draft, link)
    const streamed = body !== undefined
    const answerLink = streamed ? undefined : this.#answerLink
    const movable = transport !== forBulk && !options.internal
    const elastic = options.timeout === undefined
    let call: ClientCall
    try {
      call = requests.request(link, draft, asker, { deadline, stream, streamed, elastic, answerLink, movable })
    } catch (error) {
      throw hasCode(error, 'ERR_QUEUE_FULL')
        ? new LinkFullError(error as Error, link, draft.size, senderOf(template.attributes))
        : error
    }
    if (!streamed) call.shouldMove = this.#shouldMove(template, options)
    if (!isSmall) this.#latestLarger.set(link, link.progress.mark())
    if (!options.internal) sent.asked(draft, peer, link.transport)
    if (body !== undefined) void this.#pump(call, template, body)
    return call
  }

  /** A reservation is worth nothing while its worker is away. */
  #shouldMove(template: Template, { internal, idempotent, constraints, stage }: CallOptions): ShouldMove {
    return ({ link, transmitted, receivedBytes }) => {
      const isRepeatable = !transmitted || stage?.isRepeatable === true || (idempotent && receivedBytes === 0)
      return (
        internal === true ||
        (isRepeatable && this.#components.resolver.hasAlternative(template, constraints, link.peer))
      )
    }
  }

  /** Requests that are too small for the bulk lane can still fill a slow link, which needs a round trip to notice that. */
  #hasBacklog(link: StreamLink): boolean {
    const { progress } = link
    const latest = this.#latestLarger.get(link)
    const ahead = latest === undefined ? 0 : progress.undelivered(latest)
    return progress.isSending || (ahead > MOVE_ABOVE_BYTES && !progress.carriesPromptly(ahead))
  }

  /** Opens the link for a large answer, on the transport that bulk data takes by then. */
  readonly #answerLink = ({ peer, lane, security }: StreamLink): StreamLink => {
    const { links, paths } = this.#components
    return links.to(peer, PROTOCOL, laneOfStream(lane), paths.transport(peer, 'bulk'), security?.securitySpec, true)
  }

  /** Sends a streamed request body, with backpressure. */
  async #pump(call: ClientCall, template: Template, body: RequestBody): Promise<void> {
    const { requests, messageBuilder } = this.#components
    try {
      // Close the source from outside the loop, because it may never yield again.
      call.window!.onClose = () => body.close()
      for await (const item of body.parts) {
        for (let wait = requests.whenWritable(call); wait !== undefined; wait = requests.whenWritable(call)) await wait
        if (call.settled) return
        requests.part(call, messageBuilder.compose(template.attributes, item, call.link))
      }
      requests.endParts(call)
    } catch (error) {
      requests.cancel(call, error)
    }
  }
}

/** Streams may be large, so they use the bulk lane. */
function laneOfStream(lane: Lane): Lane {
  return lane === 'normal' ? 'bulk' : lane
}
