import type { LogOffset, SubscribeOptions } from '../common/types.ts'

/** The normalised `from` option: where a subscription starts in publishers' logs. */
export interface LogStart {
  kind: 'now' | 'start' | 'time' | 'sequence'
  value: number
  /** If set, `kind` applies only to this publisher, and the others are read from now on. */
  publisher: string | undefined
  /** Positions to resume from, by publisher. */
  after?: readonly Omit<LogOffset, 'time'>[]
}

/** Without `from`, a new durable position begins at the oldest retained publication, and any other subscription now. */
export function logStartOf({ from, durable }: Pick<SubscribeOptions, 'from' | 'durable'>): LogStart {
  if (from === undefined || from === 'now' || from === 'start') {
    return { kind: from ?? (durable ? 'start' : 'now'), value: 0, publisher: undefined }
  }
  if ('after' in from) return { kind: 'time', value: toMs(from.time), publisher: undefined, after: from.after }
  const publisher = from.publisher?.toString()
  if (from.sequence !== undefined) return { kind: 'sequence', value: from.sequence, publisher }
  return { kind: 'time', value: toMs(from.time), publisher }
}

function toMs(time: Date | number): number {
  return Math.max(0, Math.floor(Number(time)))
}

/** Whether the subscription is owed what the publisher has published since its creation, and nothing older. */
export function startsAtCreation(publisher: string, from: LogStart): boolean {
  return from.kind === 'now' || (from.publisher ?? publisher) !== publisher
}
