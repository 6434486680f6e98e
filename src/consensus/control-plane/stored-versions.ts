/** Stores the versions that the control plane's members have announced. */

import { pack, unpack } from '../../../protocols/envelope/messagepack/messagepack.ts'
import type { Store } from '../../storage/types.ts'

const KEY = 'control-plane/versions'

/**
 * A companion group uses a feature only if every member is known to read it. Without this record, a member that stays
 * down while the others restart would count as the oldest release.
 */
export class StoredVersions {
  readonly #store: Store
  readonly #versions: Map<string, number>
  #stored = new Map<string, number>()
  #isWriting = false

  /** `versions` is the live index of announced versions, by peer. */
  constructor(store: Store, versions: Map<string, number>) {
    this.#store = store
    this.#versions = versions
  }

  /** Adds the stored versions to the index. An announcement takes precedence. */
  async load(): Promise<void> {
    const value = await this.#store.get(KEY)
    if (value !== undefined) this.#stored = new Map(unpack(value) as [string, number][])
    for (const [peer, version] of this.#stored) if (!this.#versions.has(peer)) this.#versions.set(peer, version)
  }

  /** Writes the members' versions if one has changed. A later call repeats a failed write. */
  update(members: readonly string[]): void {
    if (this.#isWriting || members.every((peer) => this.#versions.get(peer) === this.#stored.get(peer))) return
    const entries = [...this.#versions].filter(([peer]) => members.includes(peer))
    this.#isWriting = true
    void this.#store
      .write([{ key: KEY, value: pack(entries) }])
      .then(
        () => (this.#stored = new Map(entries)),
        () => {}
      )
      .finally(() => (this.#isWriting = false))
  }
}
