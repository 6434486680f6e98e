import type { ConnectionTransport } from '../base/ports.ts'
import type { ClientCall, Requester } from '../messaging/client-call.ts'
import type { Tracked } from '../messaging/link-state.ts'
import type { Draft } from '../messaging/message-builder.ts'

/** What has to arrive, if not by datagram. */
export interface Urgent {
  /** What carries it: set where it changes over to the stream. Undefined: the connection that there is. */
  way: 'datagram' | ConnectionTransport | undefined
}

/** The way for small messages that are worth most now. */
export interface DatagramTransport {
  /**
   * Whether this message goes to the peer by datagram: it asks for that (`qos.latency` is `'realtime'`), datagrams get through, it fits
   * into one, and the path has room. Whoever is told no sends it over a stream; datagrams to that peer are begun, or tried
   * again, by the question.
   */
  takes(peer: string, message: Draft): boolean
  /** Whether datagrams get through to the peer now. Asking changes nothing. */
  isOpen(peer: string): boolean
  /** For what `takes` has just said yes to, as the next: it may be lost, and nobody hears of it. */
  post(peer: string, message: Draft): void
  /** Exactly one callback of `entry` is called, unless this throws: once the handler has returned, or the attempt has failed. */
  track(peer: string, message: Draft, attempt: number, entry: Tracked & Urgent): void
  /** `asker` hears of the one reply. The handler runs once, whatever is lost. `deadline`: monotonic ms, undefined: none. */
  request(peer: string, message: Draft, asker: Requester, deadline: number | undefined, record: Urgent): ClientCall
}

/** The ways beside the links. What is not there was not configured. */
export interface OptionalTransports {
  readonly datagram: DatagramTransport | undefined
}
