/** The public `node.keys` API. */

import { invalidOption } from '../../base/core/option-errors.ts'
import { noAgentError } from '../../routing/errors.ts'
import type { KeysDriver } from '../../security/keys/driver.ts'
import type { ProvenMessage } from '../../security/keys/proof.ts'
import type { KeyCertificate } from '../../security/keys/types.ts'

/** A local agent's key. It is valid from `from` to `until`, in ms since the Unix epoch. */
export interface AgentKey {
  readonly id: string
  readonly agent: string
  readonly algorithm: 'ed25519' | 'p256'
  readonly from: number
  readonly until: number
  /** Whether the agent currently signs with this key. Older keys remain valid for messages in flight. */
  readonly inUse: boolean
}

/** A revoked key. If `key` is undefined, the node `peer` and all its keys are revoked. */
export interface RevokedKey {
  readonly peer: string
  readonly key: string | undefined
  /** The peer ID of the node that revoked it. */
  readonly issuer: string
  /** When the revocation is forgotten, in ms since the Unix epoch: at least three years after it was issued. */
  readonly until: number
}

/** Manages the keys that authenticate this node's agents. See docs/security.md. */
export interface AgentKeys {
  /** Lists the valid keys. An agent gets its first key when a message needs one. */
  list(): AgentKey[]
  /** Lists the revocations that this node knows, from any issuer. */
  revoked(): RevokedKey[]
  /**
   * Creates a new key for a local agent, which uses it once peers have had time to learn it. The old key stays valid
   * until it expires or is revoked, so no messages are lost. Throws `ERR_NO_RESPONDERS` if the agent is not on this
   * node.
   *
   * @example
   * node.keys.rotate('planner')
   */
  rotate(agent: string): AgentKey
  /**
   * Permanently revokes a key by id, or a node and all its keys by peer ID, across the mesh. The key may have expired.
   * Messages that use it are rejected, including those that are in flight, queued or retained. Resolves once the
   * revocation is stored locally and is being spread.
   *
   * Revoking another node or its keys needs the `admin` permission (`ERR_FORBIDDEN`). Rejects with `ERR_CONFIG` if the
   * key is unknown.
   *
   * @example
   * await node.keys.revoke(node.keys.list()[0].id)
   */
  revoke(keyOrPeer: string): Promise<RevokedKey>
  /**
   * Verifies a `message.security.proof` offline, on any node. Returns which agent signed what, and when by the signer's
   * clock. Throws `ERR_UNTRUSTED` if the signature is invalid, or the key is revoked or was not valid then. Throws
   * `ERR_MALFORMED` if the proof cannot be parsed.
   *
   * @example
   * const { agent, peer, message } = node.keys.verify(proof)
   */
  verify(proof: Uint8Array): ProvenMessage
}

/** `running` throws unless the node is running. */
export function agentKeys(keys: KeysDriver, hosts: (agent: string) => boolean, running: () => void): AgentKeys {
  const facts = ({ id, agent, algorithm, from, until }: KeyCertificate): AgentKey => {
    return { id, agent, algorithm, from, until, inUse: keys.inUse(agent)?.id === id }
  }
  return {
    list: () => {
      running()
      return keys.good().map(facts)
    },
    revoked: () => keys.revoked().map(({ peer, key, issuer, until }) => ({ peer, key, issuer, until })),
    rotate: (agent) => {
      running()
      if (!hosts(agent)) throw noAgentError(agent)
      return facts(keys.rotate(agent))
    },
    revoke: async (keyOrPeer) => {
      running()
      if (typeof keyOrPeer !== 'string' || keyOrPeer === '') throw invalidOption('key', 'a key id or a peer ID')
      const { peer, key, issuer, until } = await keys.revoke(keyOrPeer)
      return { peer, key, issuer, until }
    },
    verify: (proof) => {
      if (proof instanceof Uint8Array) return keys.verify(proof)
      throw invalidOption('proof', 'the Uint8Array from `message.security.proof`')
    }
  }
}
