/** Verifies and decrypts messages that a `Sealer` has protected. */

import type { DecodeLimit } from '../../../protocols/envelope/decoded-size/check.ts'
import type { SecurityContext } from '../../../protocols/envelope/message.ts'
import type { Outgoing } from '../../../protocols/envelope/outgoing.ts'
import { readData, readDataWithin } from '../../../protocols/envelope/read-data.ts'
import type { WireMessage } from '../../../protocols/envelope/wire-message.ts'
import { encodeProof, signingInput } from '../../../protocols/proof/codec.ts'
import { leafOfMessage, statementOf } from '../../../protocols/proof/leaf.ts'
import { rootAbove } from '../../../protocols/proof/tree.ts'
import type { BatchSignature, GroupSeal } from '../../../protocols/sealed/messages.ts'
import { contextOf, decodeProtection, nonceOf } from '../../../protocols/sealed/protection.ts'
import { marksOf, protectionOf } from '../../base/core/protection.ts'
import { untrusted, verifies } from '../keys/certificate.ts'
import type { KeyCertificate, Keys } from '../keys/types.ts'
import { decrypt } from './aead.ts'
import type { SealedRequest, SealedResponse } from './exchange.ts'
import type { GroupSecrets } from './group-secrets.ts'
import { PromiseCache } from './promise-cache.ts'

export interface OpenerComponents {
  readonly self: string
  readonly limit: DecodeLimit
  readonly keys: Pick<Keys, 'admit' | 'byId' | 'isGood'>
  readonly secrets: Pick<GroupSecrets, 'take' | 'own'>
  readonly ask: (peer: string, question: SealedRequest) => Promise<SealedResponse>
}

/** The sending agent and its authenticated host. */
export interface Author {
  readonly peer: string
  readonly agent: string
}

/** Cached certificates and verified Merkle roots. Each root covers up to 64 messages. */
const MAX_CACHED = 4_096
const EMPTY = new Uint8Array(0)

export class Opener {
  readonly #components: OpenerComponents
  readonly #verified = new PromiseCache<boolean>(MAX_CACHED)
  /** By host and key id, so that one host's answer cannot poison another's entry. */
  readonly #certificates = new PromiseCache<KeyCertificate | undefined>(MAX_CACHED)

  constructor(components: OpenerComponents) {
    this.#components = components
  }

  /**
   * Decrypts the message in place for the local agent `reader`, and records the verified protection in `security`.
   * Rejects with `ERR_UNTRUSTED` or `ERR_MALFORMED` if it was altered, `ERR_FORBIDDEN` if the reader lacks access, or
   * `ERR_PEER_UNREACHABLE` if the author's host does not supply its keys.
   */
  async open(message: WireMessage, reader: string, author: Author): Promise<void> {
    const said = statedBy(message)
    const { time, signature, seal } = decodeProtection(message.declaredSecurity?.proof ?? EMPTY)
    const certificate = signature && (await this.#verify(said, signature, time, author))
    if (seal !== undefined) await this.#unseal(message, said, seal, time, reader, author)
    const isHidden = seal !== undefined && seal.tag === undefined
    const protection = protectionOf({
      sign: certificate !== undefined,
      authenticate: seal !== undefined,
      encrypt: isHidden
    })
    const context = (): Uint8Array => contextOf(author.peer, author.agent, time)
    const of = (): SecurityContext => ({
      agent: author.agent,
      time,
      nonce: nonceIn(signature, seal),
      ...marksOf(protection),
      ...(certificate && { key: certificate.id, proof: proofOf(said, signature!, context(), certificate) })
    })
    message.proven = { protection, of }
  }

  /** Decrypts in place a message that this host has encrypted. Any other message is left as it is. */
  reveal(message: WireMessage, { peer, agent }: Author): void {
    const proof = message.declaredSecurity?.proof
    if (proof === undefined) return
    const { time, seal } = decodeProtection(proof)
    if (seal === undefined || seal.tag !== undefined) return
    const key = this.#components.secrets.own(peer, { agent, topic: message.routing?.topic ?? '' }, seal.id)
    const plain = key && unseal(statedBy(message), seal, time, key)
    if (plain !== undefined) message.carry(readData(plain, seal.code))
  }

  /**
   * Returns undefined if the key has expired or was revoked. Logged messages can outlive keys, and then count as
   * unsigned.
   */
  async #verify(
    said: Outgoing,
    { key, signature, size, index, branch }: BatchSignature,
    time: number,
    { peer, agent }: Author
  ): Promise<KeyCertificate | undefined> {
    const root = rootAbove(leafOfMessage(said), index, size, branch)
    if (root === undefined) throw untrusted(`A message from ${peer} has an invalid Merkle proof`, { peer, agent })
    const { keys } = this.#components
    const certificate = keys.byId(key) ?? (await this.#certificates.get(`${peer} ${key}`, () => this.#find(key, peer)))
    // A cached certificate may have become invalid.
    if (certificate === undefined || !keys.isGood(certificate)) return undefined
    if (certificate.peer !== peer || certificate.agent !== agent) {
      throw untrusted(`${agent} of ${peer} signs with the key of another agent`, { peer, agent })
    }
    const context = contextOf(peer, agent, time)
    const name = `${certificate.id} ${time} ${Buffer.from(root).toString('latin1')}`
    const verify = async (): Promise<boolean> => {
      if (verifies(certificate, signingInput(root, context), signature)) return true
      throw untrusted(`the signature of ${agent} of ${peer} is wrong`, { peer, agent })
    }
    await this.#verified.get(name, verify)
    return certificate
  }

  async #find(key: string, peer: string): Promise<KeyCertificate | undefined> {
    const { blob } = (await this.#components.ask(peer, { kind: 'who', key })) as Extract<
      SealedResponse,
      { kind: 'certificate' }
    >
    return blob && this.#components.keys.admit(blob)
  }

  async #unseal(
    message: WireMessage,
    said: Outgoing,
    seal: GroupSeal,
    time: number,
    reader: string,
    { peer, agent }: Author
  ): Promise<void> {
    const topic = message.routing?.topic ?? ''
    const key = await this.#components.secrets.take(reader, peer, { agent, topic }, seal.id)
    const plain = unseal(said, seal, time, key)
    if (plain === undefined)
      throw untrusted(`A sealed message from ${agent} of ${peer} failed authentication`, { peer, agent })
    if (seal.tag !== undefined) return
    const { self, limit } = this.#components
    // A sequence number marks a message that a consensus group has committed.
    const isExempt = peer === self || message.extra?.sequence !== undefined
    message.carry(isExempt ? readData(plain, seal.code) : readDataWithin(plain, seal.code, limit))
  }
}

/** Returns undefined if authentication fails. */
function unseal(
  said: Outgoing,
  { number, code, tag }: GroupSeal,
  time: number,
  key: Uint8Array
): Uint8Array | undefined {
  const leaf = leafOfMessage(tag === undefined ? { ...said, code, data: EMPTY } : said)
  return decrypt(key, nonceOf(time, number), tag ?? said.data, leaf)
}

/** A unique value: the group key id and message number, or else the signature and batch index. */
function nonceIn(signature: BatchSignature | undefined, seal: GroupSeal | undefined): string {
  const [of, number] = seal === undefined ? [signature!.signature, signature!.index] : [seal.id, seal.number]
  return `${Buffer.from(of).toString('base64url')}.${number}`
}

/** Removes the total-order sequence number, which is assigned after signing. */
function statedBy(message: WireMessage): Outgoing {
  const outgoing = message.outgoing()
  return outgoing.extra?.sequence === undefined
    ? outgoing
    : { ...outgoing, extra: { ...outgoing.extra, sequence: undefined } }
}

function proofOf(
  said: Outgoing,
  { signature, size, index, branch }: BatchSignature,
  context: Uint8Array,
  { blob: certificate }: KeyCertificate
): Uint8Array {
  return encodeProof({ certificate, context, signature, size, index, branch, statement: statementOf(said) })
}
