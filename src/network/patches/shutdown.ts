/** Stops libp2p and clears its leftover timers, which would delay process exit by a second. */

import type { Libp2p } from '@libp2p/interface'

/** Timers that `libp2p` 3 and `@libp2p/gossipsub` 17 do not clear on stop. */
interface LeakedTimers {
  /** A debounced peer store update that fires a second after the last listener closes. */
  components?: { addressManager?: { _updatePeerStoreAddresses?: { stop?: () => void } } }
  /** The next heartbeat. Gossipsub clears the wrong field. */
  services?: { gossip?: { status?: { heartbeatTimeout?: NodeJS.Timeout } } }
}

export async function stopLibp2p(libp2p: Libp2p): Promise<void> {
  const { components, services } = libp2p as unknown as LeakedTimers
  clearTimeout(services?.gossip?.status?.heartbeatTimeout)
  await libp2p.stop()
  components?.addressManager?._updatePeerStoreAddresses?.stop?.()
}
