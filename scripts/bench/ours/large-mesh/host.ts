/** Entry point of a process that runs a share of a large mesh. Its nodes have default options and share no state. */
import { setTimeout as delay } from 'node:timers/promises'
import { type Agent, createNode, type Node } from '../../../../src/index.ts'
import { MembershipDriver } from '../../../../src/membership/driver.ts'
import { held } from '../../harness/heap.ts'
import { ownPeakMiB } from '../../harness/other-process.ts'
import { isProfiling, saveProfile, startProfile } from '../../harness/profile.ts'
import { serveCalls } from '../../harness/serve-calls.ts'
import type { DepartureReport } from './departures.ts'

const TOPIC = 'news'
const CALL_TIMEOUT_MS = 120_000
const RETRY_MS = 1_000
const listen = ['/ip4/127.0.0.1/tcp/0']

/** Counted from membership's events, because `peers()` and `events()` would add to the measured CPU time. */
interface Counts {
  /** The other nodes in the view. */
  members: number
  /** The agents on those nodes. */
  agents: number
}

interface Resident {
  node: Node
  counts: Counts
  agent?: Agent
  /** The data of the latest publication that it has received. */
  round?: unknown
}

const residents: Resident[] = []
const countsByName = new Map<string, Counts>()
const departures: DepartureReport[] = []
let suspicions = 0
/** Connections that this process's nodes have dialled. */
let dials = 0

// The public `peer-left` event does not give the grounds for a death.
const { start } = MembershipDriver.prototype
MembershipDriver.prototype.start = function (this: MembershipDriver): Promise<void> {
  const reporter = this.self.name
  const nameOf = (peer: string): string =>
    peer === this.self.peer ? reporter : (this.member(peer)?.record.name ?? peer)
  const counts = { members: 0, agents: 0 }
  countsByName.set(reporter, counts)
  this.subscribe((event) => {
    if (event.kind === 'entry' && event.before === undefined && event.entry.key.startsWith('agent/')) counts.agents++
    if (event.kind === 'member-up') counts.members++
    if (event.kind === 'member-suspect') suspicions++
    if (event.kind !== 'member-down') return
    counts.members--
    const { cause, accusers } = event.verdict ?? { cause: event.reason, accusers: [] }
    departures.push({
      at: Date.now(),
      reporter,
      subject: event.member.record.name,
      cause,
      accusers: accusers.map(nameOf)
    })
  })
  return start.call(this)
}

async function startNode(name: string, bootstrap: string[]): Promise<Node> {
  const node = await createNode({ name, listen, bootstrap })
  residents.push({ node, counts: countsByName.get(name)! })
  node.libp2p.addEventListener('connection:open', ({ detail }) => {
    if (detail.direction === 'outbound') dials++
  })
  return node
}

/** The nodes share a few cores, so a handshake may take seconds, and a node may shed the request as under any overload. */
async function askPatiently(agent: Agent, name: string): Promise<{ data: unknown }> {
  for (;;) {
    try {
      return await agent.request(name, null, { type: 'who', timeout: CALL_TIMEOUT_MS })
    } catch (error) {
      if ((error as { code?: string }).code !== 'ERR_OVERLOADED') throw error
      await delay(RETRY_MS)
    }
  }
}

const calls = {
  async ping(): Promise<void> {},

  async seed(name: string): Promise<string> {
    return String((await startNode(name, [])).multiaddrs[0])
  },

  async join(name: string, bootstrap: string): Promise<void> {
    await (await startNode(name, [bootstrap])).ready()
  },

  /** Whether every node knows `others` nodes and has a neighbour. */
  async hasConverged(others: number): Promise<boolean> {
    return residents.every(({ node, counts }) => counts.members === others && node.overlay.neighbours.length > 0)
  },

  /** Gives a node an agent of the node's name, which answers requests and subscribes to the broadcast topic and its own. */
  async register(name: string): Promise<void> {
    const resident = residents.find(({ node }) => node.name === name)!
    resident.agent = await resident.node.agent(name, { handle: { who: () => name } })
    const subscription = resident.agent.subscribe(TOPIC, { delivery: 'at-most-once' })
    void (async () => {
      for await (const { data } of subscription) resident.round = data
    })()
    await Promise.all([subscription.ready, resident.agent.subscribe(`inbox.${name}`, () => {}).ready])
  },

  async knowsAgents(count: number): Promise<boolean> {
    return residents.every(({ counts }) => counts.agents >= count)
  },

  /** Throws unless the public API of every node lists exactly these nodes, and their agents. */
  async verify(names: string[]): Promise<void> {
    const sorted = (list: string[]): string => list.toSorted().join()
    const expected = sorted(names)
    for (const { node } of residents) {
      // Listing all views at once would block the nodes of this process for seconds.
      await delay(1)
      for (const [method, list] of Object.entries({ peers: [node, ...node.peers()], agents: node.agents() })) {
        if (sorted(list.map(({ name }) => name)) === expected) continue
        throw new Error(`${method}() of ${node.name} has ${list.length} names, and not the ${names.length} expected.`)
      }
    }
  },

  /** Each node sends a request to the agent at its index in `names`. */
  async ask(names: string[]): Promise<void> {
    for (const [i, { agent }] of residents.entries()) {
      const { data } = await askPatiently(agent!, names[i]!)
      if (data !== names[i]) throw new Error(`${data} answered a request to ${names[i]}.`)
    }
  },

  async publish(round: number): Promise<void> {
    await residents.at(-1)!.agent!.publish(TOPIC, round)
  },

  async hasPublication(round: number): Promise<boolean> {
    return residents.every((resident) => resident.round === round)
  },

  /** `views` has the number of members that each started node knows. */
  async status(): Promise<{ departures: DepartureReport[]; suspicions: number; views: number[] }> {
    return { departures, suspicions, views: residents.map(({ counts }) => counts.members) }
  },

  async usage(): Promise<{ cpuSeconds: number; peakMiB: number; connections: number; dials: number }> {
    const { user, system } = process.cpuUsage()
    const connections = residents.reduce((sum, { node }) => sum + node.libp2p.getConnections().length, 0)
    return { cpuSeconds: (user + system) / 1e6, peakMiB: ownPeakMiB(), connections, dials }
  },

  /** The bytes that remain after a full collection. */
  async heap(): Promise<number> {
    return (await held()).heap
  },

  /** Saves the profile of the previous phase, and starts the next if it has a name. */
  async profile(phase?: string): Promise<void> {
    await saveProfile()
    if (phase !== undefined && isProfiling()) await startProfile(phase)
  }
}

export type HostCalls = typeof calls

serveCalls(calls)
