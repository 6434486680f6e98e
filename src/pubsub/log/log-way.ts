/** The log way: every publication is appended to its publisher's log, from which subscriptions fetch it. */

import type { MeshError } from '../../../protocols/errors.ts'
import { FRAME } from '../../../protocols/publish-subscribe/constants.ts'
import { ReliableSubscription } from '../subscription/reliable-subscription.ts'
import type { Subscribed, SubscribeRequest, Way, WayContext, WaySender } from '../way.ts'
import { LogManager, type LogManagerComponents } from './log-manager.ts'
import type { PublicationLog } from './publication-log.ts'

export interface LogWay extends Way {
  readonly logs: LogManager
  subscribe(request: SubscribeRequest): Subscribed
}

export function createLogWay(context: WayContext, ports: Pick<LogManagerComponents, 'streamed' | 'read'>): LogWay {
  const logs: LogManager = new LogManager({
    ...context,
    ...ports,
    limits: context.limits.log,
    report: context.report ?? (() => {}),
    sendMissed: (peer, notice) =>
      peer === context.self ? logs.missed(peer, notice) : context.sendMissed(peer, notice),
    open: () => context.publisher.pump()
  })

  // Readers are not announced, and a later one may ask for any topic, so the log is on every route.
  const sender: WaySender<PublicationLog> = {
    name: 'log',
    targets: () => logs.log,
    canTake: (log) => !log.full,
    add(log, publication) {
      publication.sequence = log.append(publication.topic, publication.rest, publication.head)
    }
  }

  const subscribe = ({ pattern, options, limits, owner, closed, left, forgotten }: SubscribeRequest): Subscribed => {
    // The subscription fetches only what it has room for, so it never applies `pressure`.
    const { codec, emit, clock, pressure, coalescer, admission } = context
    logs.check(owner, options)
    const components = { codec, emit, clock, pressure, coalescer, admission, closed, left, forgotten }
    const subscription = new ReliableSubscription(pattern, options, limits, owner, components)
    const ready = logs.feed(subscription, options, limits)
    return { subscription, announce: () => ready, failed: (error) => subscription.fail(error as MeshError) }
  }

  return {
    logs,
    subscribe,
    senders: [sender],
    frames: {
      [FRAME.entries]: ({ peer }, body) => logs.entries(peer, FRAME.entries, body),
      [FRAME.markedEntries]: ({ peer }, body) => logs.entries(peer, FRAME.markedEntries, body),
      [FRAME.departed]: ({ peer }, body) => logs.departed(peer, body)
    },
    controlFrames: { [FRAME.fetch]: ({ peer }, body) => logs.fetch(peer, body) },
    missed: (peer, notice) => logs.missed(peer, notice),
    linkWritable: () => logs.pump(),
    linkClosed: ({ peer, direction }) => logs.unlinked(peer, direction),
    open: (memory) => logs.open(memory),
    drain: () => logs.unsent,
    stop: () => logs.stop()
  }
}
