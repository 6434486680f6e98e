/** Converts libp2p errors to MeshErrors, so that callers never depend on libp2p's error names. */

import { MeshError } from '../../protocols/errors.ts'
import { abortable } from '../base/deadline.ts'

export function unreachable(peer: string, cause: unknown): MeshError {
  if (cause instanceof MeshError) return cause
  const reason = dialFailure(cause)
  return new MeshError('ERR_PEER_UNREACHABLE', `Peer ${peer} cannot be reached: ${reason}`, {
    cause,
    details: { peer, reason }
  })
}

/** The `ERR_INCOMPATIBLE` among the causes of a failed dial or stream, if the peer has another protocol level. */
export function incompatibilityOf(error: unknown): MeshError | undefined {
  if (error instanceof MeshError && error.code === 'ERR_INCOMPATIBLE') return error
  if (error instanceof AggregateError) return error.errors.map(incompatibilityOf).find(Boolean)
  return error instanceof Error ? incompatibilityOf(error.cause) : undefined
}

/** Whether a dial failed because nothing listens at any of the addresses that this node has a transport for. */
export function isRefusal(error: unknown): boolean {
  if (error instanceof AggregateError) {
    const tried = error.errors.filter((each) => !/NoValidAddresses/.test(String(each)))
    return tried.length > 0 && tried.every(isRefusal)
  }
  return error instanceof Error && ((error as NodeJS.ErrnoException).code === 'ECONNREFUSED' || isRefusal(error.cause))
}

/** A dial error whose message is already an explanation. It has no code, so it never proves that a peer is gone. */
export class DialFailure extends Error {}

/** With different pre-shared keys, both sides can wait for the rest of a garbled message. */
export const DIAL_TIMED_OUT = 'no handshake in time; check firewalls and privateNetwork'

export const DIALLED_SELF = 'the address leads to this node itself'

/** Explanations of common dial errors, matched against the error's name and message. */
const DIAL_FAILURES: readonly (readonly [RegExp, string])[] = [
  [/ECONNREFUSED/, 'the connection was refused'],
  [/ENOTFOUND|EAI_AGAIN/, 'the name does not resolve'],
  [/^AbortError/, 'it did not answer in time'],
  [/TimeoutError/, DIAL_TIMED_OUT],
  [
    /NO_RESERVATION/,
    "it has no reservation at the relay; if it runs, check the relay's relay.reservations and relay.peers"
  ],
  [/dial self/, DIALLED_SELF],
  [/UnexpectedPeer|does not match expected|but connected to/, 'the node there has a different peer ID'],
  [/NoValidAddresses/, 'no enabled transport supports the address'],
  [/DialDenied|ConnectionIntercepted/, "this node's security.connections, a revocation or a temporary ban forbids it"],
  [
    /EncryptionFailed|UnexpectedEOF|ECONNRESET|StreamReset/,
    "the handshake failed; check the port, privateNetwork and the peer's security.connections"
  ]
]

function dialFailure(cause: unknown): string {
  if (cause instanceof AggregateError) return [...new Set(cause.errors.map(dialFailure))].sort().join('; ')
  if (cause instanceof DialFailure) return cause.message
  // An added WebSocket transport rejects with an event that has no details.
  if (cause instanceof Event) return 'the connection failed'
  const known = DIAL_FAILURES.find(([pattern]) => pattern.test(String(cause)))
  return known === undefined ? textOf(cause) : `${known[1]} (${textOf(cause)})`
}

export function streamRefused(peer: string, protocol: string, cause: unknown): MeshError {
  if ((cause as Error | undefined)?.name === 'UnsupportedProtocolError') {
    return new MeshError('ERR_UNSUPPORTED', `Peer ${peer} does not speak ${protocol}`, {
      cause,
      details: { peer, protocol }
    })
  }
  return unreachable(peer, cause)
}

export function aborted(what: string, signal: AbortSignal): MeshError {
  const reason: unknown = signal.reason
  return new MeshError('ERR_ABORTED', `${what} was aborted`, { cause: reason })
}

export function textOf(cause: unknown): string {
  if (cause instanceof AggregateError) return cause.errors.map(textOf).join('; ')
  return cause instanceof Error ? cause.message : String(cause)
}

/** Settles with `work`, or rejects with `ERR_ABORTED` when `signal` aborts. The work itself continues. */
export function untilAborted<T>(work: Promise<T>, what: string, signal: AbortSignal | undefined): Promise<T> {
  return abortable(work, signal, () => aborted(what, signal!))
}
