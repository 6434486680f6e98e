import type { Connection, PeerId } from '@libp2p/interface'
import type { Multiaddr } from '@multiformats/multiaddr'
import type { DialOptions, NatComponents } from './components.ts'

/** Dials through a transport directly. libp2p's dial queue would merge dials and drop `initiator` and `localPort`. */
export async function dial(
  { transportManager }: NatComponents,
  peer: PeerId,
  address: Multiaddr,
  { signal, ...options }: DialOptions
): Promise<Connection> {
  const whole = address.toString().endsWith(`/p2p/${peer}`) ? address : address.encapsulate(`/p2p/${peer}`)
  // A separate signal, because Node.js destroys a socket on abort even after it has connected.
  const dialling = new AbortController()
  const abort = (): void => dialling.abort(signal.reason)
  signal.addEventListener('abort', abort, { once: true })
  try {
    signal.throwIfAborted()
    return await transportManager.dial(whole, { ...options, signal: dialling.signal })
  } finally {
    signal.removeEventListener('abort', abort)
  }
}
