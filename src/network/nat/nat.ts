import type { PeerId, Startable } from '@libp2p/interface'
import type { Reachability } from '../../base/ports.ts'
import { AutoNat } from './auto-nat.ts'
import type { NatComponents } from './components.ts'
import { DialBack, ReceivedDialBacks } from './dial-back.ts'
import { HolePunching } from './hole-punching.ts'
import { ObservedAddresses } from './observed-addresses.ts'

/** The NAT traversal service, which combines AutoNAT reachability checks with hole punching. */
export class Nat {
  onVerdict: (verdict: Reachability) => void = () => {}
  /** See `HolePunching.attempt`. Does nothing without the service. */
  punch: (peer: PeerId) => Promise<void> = async () => {}

  /** The libp2p service factory. */
  readonly service = (components: NatComponents): Startable => {
    const heard = new ReceivedDialBacks(components)
    const dialBack = new DialBack(components)
    const autoNat = new AutoNat(components, heard)
    const holePunching = new HolePunching(components, new ObservedAddresses(components.events))
    autoNat.onVerdict = (verdict) => this.onVerdict(verdict)
    this.punch = (peer) => holePunching.attempt(peer)
    const parts = [heard, dialBack, autoNat, holePunching]
    return {
      start: async () => void (await Promise.all(parts.map((part) => part.start()))),
      stop: async () => void (await Promise.all(parts.map((part) => part.stop())))
    }
  }
}
