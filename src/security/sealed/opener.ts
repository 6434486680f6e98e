import type { SecurityContext } from '../../../protocols/envelope/message.ts'
import type { Outgoing } from '../../../protocols/envelope/outgoing.ts'
import { readData } from '../../../protocols/envelope/read-data.ts'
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
import type { Answer, Question } from './exchange.ts'
import type { GroupSecrets } from './group-secrets.ts'
import { PromiseCache } from './promise-cache.ts'

export interface OpenerComponents {
  readonly keys: Pick<Keys, 'admit' | 'byId' | 'isGood'>
  readonly secrets: Pick<GroupSecrets, 'take'>
  readonly ask: (peer: string, question: Question) => Promise<Answer>
}

/** Who said a message: an agent, and its host, which the network has proved to have said it. */
export interface Author {
  readonly peer: string
  readonly agent: string
}

/** Roots of which the signature was verified: 64 messages each. A guess. */
const KEPT = 4_096
const EMPTY = new Uint8Array(0)

/** Reads what a `Sealer` has protected. */
export class Opener {
  readonly #components: OpenerComponents
  readonly #verified = new PromiseCache<boolean>(KEPT)
  /** By the host that was asked, and the key's id: what one says of another's is nothing to that. */
  readonly #certificates = new PromiseCache<KeyCertificate | undefined>(KEPT)

  constructor(components: OpenerComponents) {
    this.#components = components
  }

  /**
   * Gives the message the data that it hides, and says in its `security` what is proven of it. `reader`: the agent of this node that is to
   * have it. Rejects with `ERR_UNTRUSTED`, `ERR_MALFORMED` (it is not what was said), `ERR_FORBIDDEN` (it is not for the reader),
   * `ERR_PEER_UNREACHABLE` (its author's host has to be asked, and does not answer).
   */
  async open(message: WireMessage, reader: string, author: Author): Promise<void> {
    const said = statedBy(message)
    const { time, signature, seal } = decodeProtection(message.said?.proof ?? EMPTY)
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

  /** Undefined where the key is over, or was revoked: what its host keeps for long outlives it, and proves no more than that the host said it. */
  async #verify(
    said: Outgoing,
    { key, signature, size, index, branch }: BatchSignature,
    time: number,
    { peer, agent }: Author
  ): Promise<KeyCertificate | undefined> {
    const root = rootAbove(leafOfMessage(said), index, size, branch)
    if (root === undefined) throw untrusted(`${peer} shows a message that is none of those signed`, { peer, agent })
    const { keys } = this.#components
    const certificate = keys.byId(key) ?? (await this.#certificates.get(`${peer} ${key}`, () => this.#find(key, peer)))
    // What was found once may be good no more.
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
      Answer,
      { kind: 'certificate' }
    >
    return blob && this.#components.keys.admit(blob)
  }

  async #unseal(
    message: WireMessage,
    said: Outgoing,
    { id, number, code, tag }: GroupSeal,
    time: number,
    reader: string,
    { peer, agent }: Author
  ): Promise<void> {
    const topic = message.routing?.topic ?? ''
    const key = await this.#components.secrets.take(reader, peer, { agent, topic }, id)
    const leaf = leafOfMessage(tag === undefined ? { ...said, code, data: EMPTY } : said)
    const plain = decrypt(key, nonceOf(time, number), tag ?? said.data, leaf)
    if (plain === undefined) throw untrusted(`a message of ${agent} of ${peer} that it has not sealed`, { peer, agent })
    if (tag === undefined) message.carry(readData(plain, code))
  }
}

/** What no other message has: its number under a group's key, else its place under a signature. */
function nonceIn(signature: BatchSignature | undefined, seal: GroupSeal | undefined): string {
  const [of, number] = seal === undefined ? [signature!.signature, signature!.index] : [seal.id, seal.number]
  return `${Buffer.from(of).toString('base64url')}.${number}`
}

/** Its number in total order came after it was said. */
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
