/** Keeps the keys of closed agents in compact form until they expire. */

import type { KeyPair } from './key-pair.ts'
import type { StoredKey } from './vault.ts'

/** The secret is Latin-1, which takes less memory than a typed array. */
type DormantKey = Omit<StoredKey, 'secret'> & { readonly secret: string }

/**
 * Compact storage for the keys of closed agents. A key must stay until it expires, because its agent may return and
 * find messages that were encrypted for it. Only the secret and the validity period are held; the rest can be derived.
 */
export class DormantKeys {
  readonly #byId = new Map<string, DormantKey>()
  readonly #idsByAgent = new Map<string, string[]>()

  get empty(): boolean {
    return this.#byId.size === 0
  }

  agents(): Iterable<string> {
    return this.#idsByAgent.keys()
  }

  agentOf(id: string): string | undefined {
    return this.#byId.get(id)?.agent
  }

  /** Stores all keys of an agent. */
  put(agent: string, pairs: readonly KeyPair[]): void {
    for (const { certificate, secret, from, use, renewal, until } of pairs) {
      const { id, algorithm } = certificate
      const text = Buffer.from(secret.buffer, secret.byteOffset, secret.length).toString('latin1')
      this.#byId.set(id, { agent, algorithm, secret: text, from, use, renewal, until })
    }
    this.#idsByAgent.set(
      agent,
      pairs.map(({ certificate }) => certificate.id)
    )
  }

  /** Removes and returns all keys of an agent. */
  take(agent: string): StoredKey[] {
    const ids = this.#idsByAgent.get(agent) ?? []
    this.#idsByAgent.delete(agent)
    return ids.map((id) => {
      const key = this.#byId.get(id)!
      this.#byId.delete(id)
      return { ...key, secret: Uint8Array.from(key.secret, (byte) => byte.charCodeAt(0)) }
    })
  }

  /** The agents that have a key for which `matches` is true. */
  agentsWith(matches: (key: DormantKey) => boolean): string[] {
    return [...this.#byId.values().filter(matches)].map(({ agent }) => agent)
  }
}
