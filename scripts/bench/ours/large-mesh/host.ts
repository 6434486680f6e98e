/** Entry point of a process that runs a share of a large mesh. Its nodes have default options and share no state. */
import { type Agent, createNode, type Node } from '../../../../src/index.ts'
import { MembershipDriver } from '../../../../src/membership/driver.ts'
import { ownPeakMiB } from '../../harness/other-process.ts'
import { isProfiling, saveProfile, startProfile } from '../../harness/profile.ts'
import { serveCalls } from '../../harness/serve-calls.ts'
import type { DepartureReport } from './departures.ts'

const TOPIC = 'news'
const listen = ['/ip4/127.0.0.1/tcp/0']

interface Resident {
  node: Node
  /** The other nodes in its view, counted from events because `peers()` would add to the measured CPU time. */
  members: number
  /** The agents that it knows of. */
  agents: number
  agent?: Agent
  hasPublication?: true
}

const residents: Resident[] = []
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
  this.subscribe((event) => {
    if (event.kind === 'member-suspect') suspicions++
    if (event.kind !== 'member-down') return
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
  const resident: Resident = { node, members: 0, agents: 0 }
  residents.push(resident)
  node.libp2p.addEventListener('connection:open', ({ detail }) => {
    if (detail.direction === 'outbound') dials++
  })
  void (async () => {
    for await (const event of node.events()) {
      if (event.kind === 'peer-joined') resident.members++
      if (event.kind === 'agent-up') resident.agents++
      if (event.kind === 'peer-left') resident.members--
    }
  })()
  return node
}

const calls = {
  async seed(name: string): Promise<string> {
    return String((await startNode(name, [])).multiaddrs[0])
  },

  /** Starts the named nodes, `inFlight` at a time. */
  async join(names: string[], bootstrap: string, inFlight: number): Promise<void> {
    const waiting = names.values()
    const joinRest = async (): Promise<void> => {
      for (const name of waiting) await (await startNode(name, [bootstrap])).ready()
    }
    await Promise.all(Array.from({ length: inFlight }, joinRest))
  },

  /** Whether every node knows `others` nodes and has a neighbour. */
  async hasConverged(others: number): Promise<boolean> {
    return residents.every(({ node, members }) => members === others && node.overlay.neighbours.length > 0)
  },

  /** Gives each node an agent of the node's name, which answers requests and subscribes to the topic. */
  async register(): Promise<void> {
    const registering = residents.map(async (resident) => {
      const { node } = resident
      resident.agent = await node.agent(node.name, { handle: { who: () => node.name } })
      const subscription = resident.agent.subscribe(TOPIC)
      void (async () => {
        for await (const _ of subscription) resident.hasPublication = true
      })()
      await subscription.ready
    })
    await Promise.all(registering)
  },

  async knowsAgents(count: number): Promise<boolean> {
    return residents.every(({ agents }) => agents >= count)
  },

  /** Each node sends a request to the agent at its index in `names`. */
  async ask(names: string[]): Promise<void> {
    for (const [i, { agent }] of residents.entries()) {
      const { data } = await agent!.request(names[i]!, null, { type: 'who' })
      if (data !== names[i]) throw new Error(`${data} answered a request to ${names[i]}.`)
    }
  },

  async publish(): Promise<void> {
    await residents.at(-1)!.agent!.publish(TOPIC, 'hello')
  },

  async hasPublication(): Promise<boolean> {
    return residents.every(({ hasPublication }) => hasPublication)
  },

  /** `views` has the number of members that each started node knows. */
  async status(): Promise<{ departures: DepartureReport[]; suspicions: number; views: number[] }> {
    return { departures, suspicions, views: residents.map(({ members }) => members) }
  },

  async usage(): Promise<{ cpuSeconds: number; peakMiB: number; connections: number; dials: number }> {
    const { user, system } = process.cpuUsage()
    const connections = residents.reduce((sum, { node }) => sum + node.libp2p.getConnections().length, 0)
    return { cpuSeconds: (user + system) / 1e6, peakMiB: ownPeakMiB(), connections, dials }
  },

  /** Saves the profile of the previous phase, and starts the next if it has a name. */
  async profile(phase?: string): Promise<void> {
    await saveProfile()
    if (phase !== undefined && isProfiling()) await startProfile(phase)
  }
}

export type HostCalls = typeof calls

serveCalls(calls)
