/** Makes libp2p stop all of its components and timers, so that the process can exit. */

import { isStartable, type Libp2p, type Startable } from '@libp2p/interface'

/** Timers that `libp2p` 3 and `@libp2p/gossipsub` 17 do not clear on stop. */
interface LeakedTimers {
  /** A debounced peer store update that fires a second after the last listener closes. */
  components?: { addressManager?: { _updatePeerStoreAddresses?: { stop?: () => void } } }
  /** The next heartbeat. Gossipsub clears the wrong field. */
  services?: { gossip?: { status?: { heartbeatTimeout?: NodeJS.Timeout } } }
}

type Phase = keyof Startable

const STOP_PHASES: readonly Phase[] = ['beforeStop', 'stop', 'afterStop']

/**
 * Makes each phase of libp2p's start and stop wait for all components, even if one fails.
 *
 * libp2p ends a phase at the first failure. After a failed start it stops components that are still starting, and these
 * then set their timers. After a failure in `beforeStop` it stops nothing. With this patch a start still rejects, and a
 * stop ignores failures, as the host does.
 */
export function completeLifecyclePhases(libp2p: Libp2p): void {
  const { components: registry } = libp2p as unknown as { components: { components: Record<string, unknown> } }
  const runPhase = async (phase: Phase): Promise<void> => {
    const startables = Object.values(registry.components).filter(isStartable)
    const results = await Promise.allSettled(startables.map(async (startable) => startable[phase]?.()))
    const failure = results.find((result) => result.status === 'rejected')
    if (failure !== undefined && !STOP_PHASES.includes(phase)) throw failure.reason
  }
  // The registry is a proxy that would take an assignment for a new component.
  Object.defineProperty(registry, '_invokeStartableMethod', { value: runPhase })
}

/** Stops libp2p and clears its leftover timers, which would delay process exit by a second. */
export async function stopLibp2p(libp2p: Libp2p): Promise<void> {
  const { components, services } = libp2p as unknown as LeakedTimers
  clearTimeout(services?.gossip?.status?.heartbeatTimeout)
  await libp2p.stop()
  components?.addressManager?._updatePeerStoreAddresses?.stop?.()
}
