/** A stand-in for thousands of members of a mesh in the test kit, which could not run that many whole nodes. */

import { OVERLAY_KEY } from '../../protocols/hyparview/constants.ts'
import { decodeMessage, encodeMessage } from '../../protocols/overlay/codec.ts'
import { OVERLAY_PROTOCOL } from '../../protocols/overlay/constants.ts'
import type { DeltaEntry, DeltaItem, OverlayMessage, SignedRecord } from '../../protocols/overlay/messages.ts'
import { signRecord } from '../../protocols/overlay/record.ts'
import { channelOf } from '../../src/base/core/topic.ts'
import type { Host } from '../../src/base/ports.ts'
import type { Node } from '../../src/index.ts'
import { LinkTable } from '../../src/links/link-table.ts'
import { isCounted } from '../../src/membership/inbox.ts'
import { HYPARVIEW_DEFAULTS } from '../../src/overlay/core/hyparview/options.ts'
import { CHANNELS_KEY, SUBSCRIPTION_PREFIX } from '../../src/pubsub/interest/interest-view.ts'
import { agentKey } from '../../src/routing/route-sync.ts'
import { Mesh } from '../../src/testing/mesh.ts'
import { type HostSlot, World, type WorldOptions } from '../../src/testing/world.ts'

/** Every simulated member subscribes to this topic. */
export const TOPIC = 'news'
/** Every second simulated member hosts an instance of this agent. The others host an agent of their own name. */
const POOL = 'pool'

const ITEMS_PER_DELTA = 50
/** The time from the first suspicion of a killed member to the report of its death. */
const SUSPICION_MS = 2_000
/** Longer than any simulation. */
const NEVER_MS = 86_400_000
const LINK_LIMITS = {
  queueBytes: 2 ** 24,
  window: { frames: 1_024, bytes: 2 ** 22 },
  maxFrame: 2 ** 20,
  streamsPerPeer: 32,
  handshakeTimeout: 5_000,
  readTimeout: 10_000,
  idleTimeout: 3_600_000
}

/** Says that the stand-in has no news and wants none. A node would otherwise repeat its digest. */
const END_OF_EXCHANGE: OverlayMessage[] = [
  { kind: 'delta', last: true, items: [] },
  { kind: 'ack', incarnation: 0, version: 0, held: false, last: true }
]

export type Change = 'join' | 'restart' | 'leave' | 'kill' | 'replace-agent' | 'report-load'
export const CHANGES: readonly Change[] = ['join', 'join', 'restart', 'leave', 'kill', 'replace-agent', 'report-load']

export interface SimulatedMember {
  readonly name: string
  readonly peer: string
  readonly agent: string
  instance: string
  readonly address: string
  readonly host: Host
  incarnation: number
  refutation: number
  version: number
}

interface CrowdOptions extends WorldOptions {
  /** The whole nodes, at least four. */
  nodes: number
  /** The simulated members that may ever join. */
  identities: number
}

export interface Crowd extends AsyncDisposable {
  readonly mesh: Mesh
  readonly standIn: StandIn
}

/**
 * Starts whole nodes that know each other, and a stand-in whose members have not joined yet.
 *
 * A free slot in a node's active view would make it dial simulated members. So would a shuffle, which finds that the whole
 * nodes are an island. The active views are therefore just large enough, and no node shuffles until the crowd is disposed of.
 */
export async function createCrowd({ nodes, identities, ...conditions }: CrowdOptions): Promise<Crowd> {
  const { shuffleInterval } = HYPARVIEW_DEFAULTS
  Object.assign(HYPARVIEW_DEFAULTS, { shuffleInterval: NEVER_MS })
  const world = new World(conditions)
  const overlay = { type: 'hyparview', activeView: nodes - 1 } as const
  const mesh = new Mesh(world, Array(nodes).fill({ overlay, logger: false }), [], {})
  for (let i = 0; i < nodes; i++) await mesh.restart(i)
  await mesh.run(Promise.all(mesh.nodes.map((node) => node.ready({ peers: nodes - 1 }))))
  await mesh.advance(10_000)
  const unborn: SimulatedMember[] = []
  for (let i = 0; i < identities; i++) {
    const name = `member-${i}`
    const { network, address } = await world.place(name)
    const { host } = network
    world.crash(name, { silent: true })
    const agent = i % 2 === 0 ? name : POOL
    unborn.push({
      name,
      peer: host.peer,
      agent,
      instance: '',
      address,
      host,
      incarnation: 0,
      refutation: 0,
      version: 0
    })
  }
  const standIn = new StandIn(await world.place('stand-in'), mesh.nodes[0]!, unborn)
  await mesh.run(standIn.connect())
  const dispose = (): Promise<void> => {
    Object.assign(HYPARVIEW_DEFAULTS, { shuffleInterval })
    return mesh.stop()
  }
  return { mesh, standIn, [Symbol.asyncDispose]: dispose }
}

/**
 * Sends one whole node the deltas that a neighbour would forward about the simulated members. That node spreads them to
 * the other whole nodes. The stand-in itself is no member.
 *
 * The members' hosts answer no dial. A whole node that probes one therefore suspects it,
 * and the stand-in refutes the suspicion in the member's name.
 */
export class StandIn {
  /** The members that every view should hold. */
  readonly live: SimulatedMember[] = []
  readonly #slot: HostSlot
  readonly #node: Node
  readonly #unborn: SimulatedMember[]
  readonly #links: LinkTable
  readonly #queued: DeltaItem[] = []
  #instances = 0

  constructor(slot: HostSlot, node: Node, unborn: SimulatedMember[]) {
    const { network, clock, rng } = slot
    this.#slot = slot
    this.#node = node
    this.#unborn = unborn
    const ignored = { onEvent: () => {}, onHeard: () => {} }
    this.#links = new LinkTable({ ...network, clock, rng, formats: ['messagepack'], limits: LINK_LIMITS, ...ignored })
    this.#links.register({
      protocol: OVERLAY_PROTOCOL,
      lanes: ['control'],
      frame: (link, kind, body) => {
        const message = decodeMessage(kind, body)
        if (isCounted(message)) link.consumed(body.byteLength)
        if (message.kind === 'ping') this.#send({ kind: 'pong', seq: message.seq })
        if (message.kind === 'digest') for (const answer of END_OF_EXCHANGE) this.#send(answer)
      }
    })
  }

  async connect(): Promise<void> {
    const { host } = this.#slot.network
    await host.start()
    await host.dial(String(this.#node.multiaddrs[0]))
    void this.#refuteSuspicions()
  }

  async #refuteSuspicions(): Promise<void> {
    for await (const event of this.#node.events()) {
      const member = event.kind === 'peer-suspect' && this.live.find(({ peer }) => peer === event.peer)
      if (!member) continue
      member.refutation++
      this.#report(member)
    }
  }

  /** Lets a new member join, or changes a random live one. The whole nodes learn of it as time advances. */
  async apply(change: Change): Promise<void> {
    if (change === 'join') return this.#start(this.live[this.live.push(this.#unborn.pop()!) - 1]!)
    const { clock, rng } = this.#slot
    const index = Math.floor(rng.random() * this.live.length)
    const member = this.live[index]!
    if (change === 'leave' || change === 'kill') this.live.splice(index, 1)
    switch (change) {
      case 'restart':
        return this.#start(member)
      case 'leave':
        return this.#report(member, { state: 'left' })
      case 'kill':
        clock.after(SUSPICION_MS, () => this.#report(member, { state: 'dead' }))
        return this.#report(member, { state: 'suspect', accuser: this.live[0]!.peer })
      case 'replace-agent':
        return this.#set(member, [[agentKey(member.agent, member.instance), undefined], this.#newAgent(member)])
      case 'report-load':
        return this.#set(member, [['load', Math.round(100 * rng.random()) / 100]])
    }
  }

  /** Announces what a node with an agent and a subscription announces. */
  async #start(member: SimulatedMember): Promise<void> {
    const { peer, name, address, host } = member
    const now = this.#slot.clock.now()
    const incarnation = Math.max(now, member.incarnation + 1)
    Object.assign(member, { incarnation, refutation: 0, version: 0 })
    const labels = { name, region: undefined, zone: undefined }
    const record = { peer, ...labels, addresses: [address], incarnation, expires: now + NEVER_MS }
    const signed = await signRecord(record, (bytes) => host.sign(bytes))
    const entries: [string, unknown][] = [
      [OVERLAY_KEY, { type: 'hyparview' }],
      ['contracts', 'wajkejept8'],
      this.#newAgent(member),
      [`${SUBSCRIPTION_PREFIX}0`, { pattern: TOPIC, delivery: 'at-most-once', count: 1, linked: false }],
      [CHANNELS_KEY, [channelOf(TOPIC)]]
    ]
    this.#set(member, entries, signed)
  }

  #newAgent(member: SimulatedMember): [string, unknown] {
    member.instance = (++this.#instances).toString(16).padStart(10, '0')
    return [agentKey(member.agent, member.instance), { types: [1], ephemeral: true }]
  }

  #set(member: SimulatedMember, changes: [key: string, value: unknown][], record?: SignedRecord): void {
    const from = member.version
    const entries = changes.map(([key, value]): DeltaEntry => ({ key, value, version: ++member.version }))
    this.#report(member, { record, from, to: member.version, done: true, entries })
  }

  #report({ peer, incarnation, refutation }: SimulatedMember, news: Partial<DeltaItem> = {}): void {
    if (this.#queued.length === 0) this.#slot.clock.endOfIteration(() => this.#flush())
    const claim = { peer, incarnation, refutation, state: 'alive', accuser: undefined, record: undefined } as const
    this.#queued.push({ ...claim, from: 0, to: 0, done: false, full: false, floor: 0, entries: [], ...news })
  }

  #flush(): void {
    while (this.#queued.length > 0) {
      this.#send({ kind: 'delta', last: false, items: this.#queued.splice(0, ITEMS_PER_DELTA) })
    }
  }

  #send(message: OverlayMessage): void {
    const { kind, body } = encodeMessage(message)
    this.#links.to(String(this.#node.peerId), OVERLAY_PROTOCOL, 'control').send(kind, body, isCounted(message))
  }
}
