/** Driver of the link protocol in `protocols/roles`: requests proofs from peers, serves them, and sends renewals. */

import { MeshError } from '../../../protocols/errors.ts'
import { decodeRolesMessage, encodeRolesMessage } from '../../../protocols/roles/codec.ts'
import { ASKED, Kind, MAX_BUNDLE_BYTES, MAX_PROOFS, RENEWED, ROLES } from '../../../protocols/roles/constants.ts'
import type { Bundle, Chain, RoleProof, RolesMessage } from '../../../protocols/roles/messages.ts'
import type { Clock } from '../../base/ports.ts'
import { stoppedError } from '../../base/stopped-error.ts'
import { PendingCalls } from '../../links/pending-calls.ts'
import type { Link, LinkHandler, Links } from '../../links/types.ts'
import { PeerQuota } from '../../network/core/peer-quota.ts'
import { chainIdOf, chainKey, type ProvenGrant } from './proofs.ts'

const TIMEOUT_MS = 5_000
/** Upper bounds of the encoded size of a proof without its certificate signature, and of a certificate's header. */
const PROOF_OVERHEAD = 256
const CERTIFICATE_OVERHEAD = 8

export interface ProofExchangeComponents {
  readonly clock: Clock
  readonly links: Links
  grantOf(peer: string): ProvenGrant | undefined
  knownChains(): readonly Uint8Array[]
  /** Receives an unverified proof that was requested from `from`, or that is its own. */
  received(proof: RoleProof, chain: Chain | undefined, from: string): void
}

interface Request {
  readonly from: string
  /** The peers whose proofs have not arrived. */
  readonly peers: Set<string>
  readonly ended: PromiseWithResolvers<boolean>
}

export class ProofExchange implements LinkHandler {
  readonly protocol = ROLES
  readonly lanes = ['control'] as const
  readonly upkeep = true
  readonly #components: ProofExchangeComponents
  /** The request to each peer that is still collecting names. */
  readonly #collecting = new Map<string, Request>()
  /** A call's state is its request's `peers`. */
  readonly #sent: PendingCalls<string, void, Set<string>>
  readonly #asked: PeerQuota
  readonly #renewed: PeerQuota

  constructor(components: ProofExchangeComponents) {
    this.#components = components
    this.#sent = new PendingCalls(components.clock)
    this.#asked = new PeerQuota(ASKED, components.clock.monotonic())
    this.#renewed = new PeerQuota(RENEWED, components.clock.monotonic())
    components.links.register(this)
  }

  /** Requests the proof of `peer`, batched with other calls. Resolves with whether `from` has answered. */
  ask(from: string, peer: string): Promise<boolean> {
    let request = this.#collecting.get(from)
    if (request === undefined || request.peers.size >= MAX_PROOFS) {
      const fresh: Request = { from, peers: new Set(), ended: Promise.withResolvers() }
      this.#collecting.set(from, fresh)
      this.#components.clock.endOfIteration(() => this.#sendRequest(fresh))
      request = fresh
    }
    request.peers.add(peer)
    return request.ended.promise
  }

  sendRenewal(peer: string, { proof, chain }: ProvenGrant): void {
    this.#send(peer, { kind: 'proofs', id: 0, chains: [chain], proofs: [proof] })
  }

  stop(): void {
    this.#sent.failAll(stoppedError)
  }

  // ---- LinkHandler -------------------------------------------------------------------------------------------------

  frame(link: Link, kind: number, body: Uint8Array): void {
    const message = decodeRolesMessage(kind, body)
    if (message.kind === 'ask') {
      this.#charge(this.#asked, link.peer, Math.max(1, message.peers.length))
      this.#answer(link, message)
    } else if (message.id === 0) {
      this.#charge(this.#renewed, link.peer, 1)
      this.#receive(link.peer, message, new Set([link.peer]))
    } else {
      const call = this.#sent.get(link.peer, message.id)
      if (message.proofs.length === 0) call?.resolve()
      else if (call !== undefined) this.#receive(link.peer, message, call.state)
    }
  }

  closed(link: Link): void {
    if (link.direction === 'outbound')
      this.#sent.fail(link.peer, () => new MeshError('ERR_LINK_CLOSED', 'The link closed.'))
  }

  busy(link: Link): boolean {
    return link.direction === 'outbound' && this.#sent.has(link.peer)
  }

  #charge(quota: PeerQuota, peer: string, amount: number): void {
    if (!quota.take(peer, amount, this.#components.clock.monotonic()))
      throw new MeshError('ERR_LIMIT', `Peer ${peer} exceeded the rate limit for certificate proofs.`)
  }

  /** Takes one proof for each wanted peer, which bounds the signatures that a frame can have verified. */
  #receive(from: string, { chains, proofs }: Bundle, wanted: Set<string>): void {
    const byId = new Map(chains.map((chain) => [chainKey(chainIdOf(chain)), chain]))
    for (const proof of proofs) {
      if (wanted.delete(proof.peer)) this.#components.received(proof, byId.get(chainKey(proof.chainId)), from)
    }
  }

  #answer(link: Link, { id, peers, known }: Extract<RolesMessage, { kind: 'ask' }>): void {
    const sent = new Set(known.map(chainKey))
    let bundle = { chains: [] as Chain[], proofs: [] as RoleProof[] }
    let size = 0
    const flush = (): void => {
      link.sendInOrder(Kind.proofs, encodeRolesMessage({ kind: 'proofs', id, ...bundle }))
      bundle = { chains: [], proofs: [] }
      size = 0
    }
    for (const { proof, chain } of peers.flatMap((peer) => this.#components.grantOf(peer) ?? [])) {
      const isNew = !sent.has(chainKey(proof.chainId))
      sent.add(chainKey(proof.chainId))
      const chainBytes = isNew ? chain.reduce((sum, der) => sum + der.length + CERTIFICATE_OVERHEAD, 0) : 0
      const bytes = PROOF_OVERHEAD + proof.certificateSignature.length + chainBytes
      if (size + bytes > MAX_BUNDLE_BYTES) flush()
      size += bytes
      if (isNew) bundle.chains.push(chain)
      bundle.proofs.push(proof)
    }
    if (size > 0) flush()
    // The empty bundle ends the answer.
    flush()
  }

  #sendRequest(request: Request): void {
    const { from, peers, ended } = request
    if (this.#collecting.get(from) === request) this.#collecting.delete(from)
    const link = this.#linkTo(from)
    const { id, promise, reject } = this.#sent.add(from, peers, { timeout: TIMEOUT_MS, link })
    ended.resolve(
      promise.then(
        () => true,
        () => false
      )
    )
    if (!this.#send(from, { kind: 'ask', id, peers: [...peers], known: this.#components.knownChains() })) reject()
  }

  #linkTo(peer: string): Link | undefined {
    try {
      return this.#components.links.to(peer, ROLES, 'control')
    } catch (error) {
      if (!(error instanceof MeshError)) throw error
      return undefined
    }
  }

  /** Returns false if no link can be opened. */
  #send(peer: string, message: RolesMessage): boolean {
    try {
      this.#components.links.to(peer, ROLES, 'control').sendInOrder(Kind[message.kind], encodeRolesMessage(message))
      return true
    } catch (error) {
      if (!(error instanceof MeshError)) throw error
      return false
    }
  }
}
