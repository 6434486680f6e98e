/** Stores public certificates beyond their expiry, so that retained publications can still be verified. */

import { readCertificate } from '../../../protocols/keys/signed.ts'
import type { Change } from '../../base/core/change.ts'
import type { Clock } from '../../base/ports.ts'
import { RetryingWriter } from '../../storage/store/retrying-writer.ts'
import type { Store } from '../../storage/types.ts'
import { reopenCertificate } from './certificate.ts'
import type { KeyCertificate } from './types.ts'

/** Each section has its own limit, so that other hosts and short-lived agents cannot evict a publisher's keys. */
const MAX_ENTRIES = {
  /** Local keys that have signed a publication. */
  signing: 16_384,
  /** Other local keys that have expired. They can still be revoked. */
  expired: 1_024,
  /** Other hosts' keys that have verified a publication here. They are used while their host is away. */
  remote: 16_384
} as const

export type ArchiveSection = keyof typeof MAX_ENTRIES

const SECTIONS = Object.keys(MAX_ENTRIES) as ArchiveSection[]
const PREFIX = 'keys/public/'

interface Entry {
  readonly peer: string
  readonly until: number
  /** Latin-1, which takes less memory than a typed array. */
  readonly blob: string
}

/** Persistent, bounded FIFO store of verified certificates, by key id. It holds no private keys. */
export class CertificateArchive {
  readonly #store: () => Store
  readonly #clock: Clock
  readonly #keepMs: number
  readonly #writer: RetryingWriter
  readonly #sections: Record<ArchiveSection, Map<string, Entry>> = {
    signing: new Map(),
    expired: new Map(),
    remote: new Map()
  }

  /** A certificate is deleted `keepMs` after it has expired. */
  constructor(store: () => Store, clock: Clock, keepMs: number) {
    this.#store = store
    this.#clock = clock
    this.#keepMs = keepMs
    this.#writer = new RetryingWriter(store, clock)
  }

  async open(): Promise<void> {
    for (const section of SECTIONS) {
      const prefix = keyOf(section, '')
      const stored: [id: string, entry: Entry][] = []
      for await (const [key, blob] of this.#store().entries(prefix)) {
        stored.push([key.slice(prefix.length), entryOf(readCertificate(blob).claims, blob)])
      }
      this.#sections[section] = new Map(stored.sort(([, a], [, b]) => a.until - b.until))
      this.#write(this.#evict(section))
    }
  }

  get(id: string): KeyCertificate | undefined {
    const { signing, expired, remote } = this.#sections
    const entry = signing.get(id) ?? expired.get(id) ?? remote.get(id)
    if (entry === undefined || this.#isOutdated(entry)) return undefined
    return reopenCertificate(Buffer.from(entry.blob, 'latin1'))
  }

  add(section: ArchiveSection, certificate: KeyCertificate): void {
    const { id, blob } = certificate
    if (this.#sections.signing.has(id) || this.#sections[section].has(id)) return
    this.#sections[section].set(id, entryOf(certificate, blob))
    this.#write([{ key: keyOf(section, id), value: blob }, ...this.#evict(section)])
  }

  /** Deletes the key if it belongs to that host. */
  remove(peer: string, id: string): void {
    for (const section of SECTIONS) {
      if (this.#sections[section].get(id)?.peer !== peer) continue
      this.#sections[section].delete(id)
      this.#write([{ key: keyOf(section, id), value: undefined }])
    }
  }

  stop(): void {
    this.#writer.stop()
  }

  #evict(section: ArchiveSection): Change[] {
    const entries = this.#sections[section]
    const deletions: Change[] = []
    for (const [id, entry] of entries) {
      if (entries.size <= MAX_ENTRIES[section] && !this.#isOutdated(entry)) break
      entries.delete(id)
      deletions.push({ key: keyOf(section, id), value: undefined })
    }
    return deletions
  }

  #isOutdated({ until }: Entry): boolean {
    return this.#clock.now() >= until + this.#keepMs
  }

  #write(changes: readonly Change[]): void {
    // The writer retries a failed write.
    this.#writer.write(changes).catch(() => {})
  }
}

function entryOf({ peer, until }: Pick<Entry, 'peer' | 'until'>, blob: Uint8Array): Entry {
  return { peer, until, blob: Buffer.from(blob).toString('latin1') }
}

function keyOf(section: ArchiveSection, id: string): string {
  return `${PREFIX}${section}/${id}`
}
