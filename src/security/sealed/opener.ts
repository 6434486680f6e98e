/** Verifies and decrypts messages that a `Sealer` has protected. */

import type { DecodeLimit } from '../../../protocols/envelope/decoded-size/check.ts'
import type { Outgoing } from '../../../protocols/envelope/header/outgoing.ts'
import { readData, readDataWithin } from '../../../protocols/envelope/header/read-data.ts'
import type { WireMessage } from '../../../protocols/envelope/header/wire-message.ts'
import type { SecurityContext } from '../../../protocols/envelope/message/message.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { encodeProof, signingInput } from '../../../protocols/proof/codec.ts'
import { leafOfMessage, statementOf } from '../../../protocols/proof/leaf.ts'
import { rootAbove } from '../../../protocols/proof/tree.ts'
import { REVOKED } from '../../../protocols/sealed/constants.ts'
import type { BatchSignature, GroupSeal, Protection } from '../../../protocols/sealed/messages.ts'
import { contextOf, decodeProtection, nonceOf } from '../../../protocols/sealed/protection.ts'
import { marksOf, protectionOf } from '../../base/core/protection.ts'
import type { Clock } from '../../base/ports.ts'
import { untrusted, verifies } from '../keys/certificate.ts'
import type { KeyCertificate, PublicationKeys } from '../keys/types.ts'
import { decrypt } from './aead.ts'
import { refusalCodeOf } from './exchange.ts'
import { agentKeyOf, type GroupSecrets } from './group-secrets.ts'
import { KeyLoss } from './key-loss.ts'
import { PromiseCache } from './promise-cache.ts'
import type { SignerResolver } from './signer-resolver.ts'

export interface OpenerComponents {
  readonly self: string
  readonly limit: DecodeLimit
  readonly clock: Pick<Clock, 'now'>
  /** Tolerated clock difference in ms. */
  readonly clockSkew: number
  readonly keys: Pick<PublicationKeys, 'isRevoked' | 'archive'>
  readonly signers: Pick<SignerResolver, 'find'>
  readonly secrets: Pick<GroupSecrets, 'take' | 'own'>
}

/** The sending agent and its authenticated host. */
export interface Author {
  readonly peer: string
  readonly agent: string
}

/** Verified Merkle roots. Each covers up to 64 messages. */
const MAX_CACHED = 4_096
/** The shortest `security.overlap`. The key of a younger message cannot have expired. */
const MIN_KEY_LIFETIME_MS = 1_000
/** A message is dated when it is published, and its key may be created later in the same event loop iteration. */
const SIGNING_DELAY_MS = 1_000
const EMPTY = new Uint8Array(0)

export class Opener {
  readonly #components: OpenerComponents
  readonly #verified = new PromiseCache<boolean>(MAX_CACHED)

  constructor(components: OpenerComponents) {
    this.#components = components
  }

  /**
   * Decrypts the message in place for the local agent `reader`, and records the verified protection in `security`. The
   * signing key must not have expired before `backlogSince`, which is the current time for live traffic. If the key is
   * gone or has expired, the message counts as unsigned, and the promise resolves with the reason.
   *
   * Rejects with `ERR_UNTRUSTED` or `ERR_MALFORMED` if it was altered, a `KeyLoss` if a key is revoked or refused,
   * `ERR_FORBIDDEN` if the reader lacks access, or `ERR_PEER_UNREACHABLE` if the author's host does not supply its keys.
   */
  async open(
    message: WireMessage,
    reader: string,
    author: Author,
    backlogSince = this.#components.clock.now()
  ): Promise<MeshError | undefined> {
    const original = originalOf(message)
    const declared = decodeProtection(message.declaredSecurity?.proof ?? EMPTY)
    const { time, signature, seal } = declared
    this.#checkRevocation(declared, author)
    let signer: KeyCertificate | MeshError | undefined
    try {
      signer = signature && (await this.#verify(original, signature, time, author, backlogSince))
      if (seal !== undefined) await this.#unseal(message, original, seal, time, reader, author)
    } catch (error) {
      throw keyLossIn(error, author) ?? error
    }
    // A revocation may have arrived while the keys were fetched.
    this.#checkRevocation(declared, author)
    const [certificate, unverified] = signer instanceof MeshError ? [undefined, signer] : [signer, undefined]
    if (certificate === undefined && seal === undefined) return unverified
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
      ...(certificate && { key: certificate.id, proof: proofOf(original, signature!, context(), certificate) })
    })
    message.proven = { protection, of }
    return unverified
  }

  /** Revocation applies whatever the message's date, because the thief of a key can choose any. */
  #checkRevocation({ signature, seal }: Protection, author: Author): void {
    const { keys } = this.#components
    const isRevoked =
      (signature !== undefined && keys.isRevoked(author.peer, signature.key)) ||
      (seal !== undefined && keys.isRevoked(author.peer, agentKeyOf(seal.id)))
    if (isRevoked) throw new KeyLoss('revoked', author)
  }

  /** Decrypts in place a message that this host has encrypted. Any other message is left as it is. */
  reveal(message: WireMessage, { peer, agent }: Author): void {
    const proof = message.declaredSecurity?.proof
    if (proof === undefined) return
    const { time, seal } = decodeProtection(proof)
    if (seal === undefined || seal.tag !== undefined) return
    const key = this.#components.secrets.own(peer, { agent, topic: message.routing?.topic ?? '' }, seal.id)
    const plain = key && unseal(originalOf(message), seal, time, key)
    if (plain !== undefined) message.carry(readData(plain, seal.code))
  }

  /** Returns the signer's certificate, or the reason why the signature proves nothing. Throws for a forgery. */
  async #verify(
    original: Outgoing,
    { key, signature, size, index, branch }: BatchSignature,
    time: number,
    author: Author,
    backlogSince: number
  ): Promise<KeyCertificate | MeshError> {
    const { peer, agent } = author
    const { clock, clockSkew, keys, signers } = this.#components
    const root = rootAbove(leafOfMessage(original), index, size, branch)
    if (root === undefined) throw untrusted(`A message from ${peer} has an invalid Merkle proof`, { peer, agent })
    const attached = (original.extra?.['security'] as SecurityContext | undefined)?.certificate
    const certificate = await signers.find(peer, key, attached)
    if (certificate === undefined) {
      if (clock.now() - time >= MIN_KEY_LIFETIME_MS) return new KeyLoss('unknown-key', author)
      return untrusted(`${agent} of ${peer} signs with a key that its host does not have`, { peer, agent })
    }
    if (certificate.peer !== peer || certificate.agent !== agent) {
      throw untrusted(`${agent} of ${peer} signs with the key of another agent`, { peer, agent })
    }
    const context = contextOf(peer, agent, time)
    const name = `${certificate.id} ${time} ${Buffer.from(root).toString('latin1')}`
    const verify = async (): Promise<boolean> => {
      if (!verifies(certificate, signingInput(root, context), signature)) {
        throw untrusted(`the signature of ${agent} of ${peer} is wrong`, { peer, agent })
      }
      keys.archive(certificate)
      return true
    }
    await this.#verified.get(name, verify)
    const { from, until } = certificate
    if (clock.now() < until + clockSkew) return certificate
    if (time < from - SIGNING_DELAY_MS || time >= until) {
      throw untrusted(`A message of ${agent} of ${peer} is dated outside the validity of its key`, { peer, agent })
    }
    return backlogSince < until + clockSkew ? certificate : new KeyLoss('invalid-key', author)
  }

  async #unseal(
    message: WireMessage,
    original: Outgoing,
    seal: GroupSeal,
    time: number,
    reader: string,
    { peer, agent }: Author
  ): Promise<void> {
    const topic = message.routing?.topic ?? ''
    const key = await this.#components.secrets.take(reader, peer, { agent, topic }, seal.id)
    const plain = unseal(original, seal, time, key)
    if (plain === undefined)
      throw untrusted(`A sealed message from ${agent} of ${peer} failed authentication`, { peer, agent })
    if (seal.tag !== undefined) return
    const { self, limit } = this.#components
    // A sequence number marks a message that a consensus group has committed.
    const isExempt = peer === self || message.extra?.sequence !== undefined
    message.carry(isExempt ? readData(plain, seal.code) : readDataWithin(plain, seal.code, limit))
  }
}

/** Recognizes the failures of a key request that do not mean that the message is forged or not meant for the reader. */
function keyLossIn(error: unknown, author: Author): KeyLoss | undefined {
  const refusal = refusalCodeOf(error)
  const reason = error instanceof MeshError ? error.details?.['reason'] : undefined
  if (refusal === REVOKED || reason === 'revoked') return new KeyLoss('revoked', author)
  if (refusal === 'ERR_UNTRUSTED') return new KeyLoss('sealed', author)
  return reason === 'early' ? new KeyLoss('invalid-key', author) : undefined
}

/** Returns undefined if authentication fails. */
function unseal(
  original: Outgoing,
  { number, code, tag }: GroupSeal,
  time: number,
  key: Uint8Array
): Uint8Array | undefined {
  const leaf = leafOfMessage(tag === undefined ? { ...original, code, data: EMPTY } : original)
  return decrypt(key, nonceOf(time, number), tag ?? original.data, leaf)
}

/** A unique value: the group key id and message number, or else the signature and batch index. */
function nonceIn(signature: BatchSignature | undefined, seal: GroupSeal | undefined): string {
  const [of, number] = seal === undefined ? [signature!.signature, signature!.index] : [seal.id, seal.number]
  return `${Buffer.from(of).toString('base64url')}.${number}`
}

/** Removes the total-order sequence number, which is assigned after signing. */
function originalOf(message: WireMessage): Outgoing {
  const outgoing = message.outgoing()
  return outgoing.extra?.sequence === undefined
    ? outgoing
    : { ...outgoing, extra: { ...outgoing.extra, sequence: undefined } }
}

function proofOf(
  original: Outgoing,
  { signature, size, index, branch }: BatchSignature,
  context: Uint8Array,
  { blob: certificate }: KeyCertificate
): Uint8Array {
  return encodeProof({ certificate, context, signature, size, index, branch, statement: statementOf(original) })
}
