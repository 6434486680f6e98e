import { MAX_ADDRESSES } from '../../protocols/overlay/constants.ts'
import type { OverlayRecord, SignedRecord } from '../../protocols/overlay/messages.ts'
import { signRecord } from '../../protocols/overlay/record.ts'
import { fingerprint } from '../base/core/fingerprint.ts'
import type { Clock, Host } from '../base/ports.ts'

/** Membership uses the expiry only to order records. A renewal would reach every node, so there is none. */
const LIFETIME_MS = 3_600_000

/** Signs the local member record, and signs it again whenever the addresses change. */
export class RecordSigner {
  readonly #host: Host
  readonly #clock: Clock
  readonly #take: (signed: SignedRecord) => void
  #record: OverlayRecord | undefined
  #stopped = false

  constructor(host: Host, clock: Clock, take: (signed: SignedRecord) => void) {
    this.#host = host
    this.#clock = clock
    this.#take = take
  }

  /** Peers prefer the record that expires later, so expiry always increases, even if the wall clock goes back. */
  async sign(former: OverlayRecord, incarnation: number): Promise<void> {
    this.#stopped = false
    const addresses = this.#host.addresses().slice(0, MAX_ADDRESSES)
    // Digests tell records apart by expiry, so two processes that sign at the same wall-clock time must differ in it.
    const jitter = fingerprint(`${addresses} ${this.#clock.monotonic()}`) % (LIFETIME_MS / 1_000)
    const expires = Math.max(former.expires + 1, Math.floor(this.#clock.now() + LIFETIME_MS) + jitter)
    const record = { ...former, addresses, incarnation, expires }
    this.#record = record
    const signed = await signRecord(record, (bytes) => this.#host.sign(bytes))
    if (!this.#stopped) this.#take(signed)
  }

  /** Signs again if the set of addresses has changed, for example because a relay was found or lost. */
  refresh(): void {
    const record = this.#record
    if (record === undefined || this.#stopped) return
    const now = new Set(this.#host.addresses().slice(0, MAX_ADDRESSES))
    if (now.size === record.addresses.length && record.addresses.every((address) => now.has(address))) return
    this.sign(record, record.incarnation).catch(() => {})
  }

  stop(): void {
    this.#stopped = true
  }
}
