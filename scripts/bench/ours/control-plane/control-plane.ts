/** A control plane for the benchmarks of replicated jobs and topics, with one process and one data folder per voter. */
import { createNode, type Node, type NodeOptions } from '../../../../src/index.ts'
import { folder } from '../../harness/folder.ts'
import { poll } from '../../harness/poll.ts'
import { Forked } from '../../harness/process.ts'
import type { VoterCalls } from './voter.ts'

const ENTRY = new URL('./voter.ts', import.meta.url)
/** Warnings about waiting jobs and a dead voter are expected. */
const COMMON: NodeOptions = { listen: ['/ip4/127.0.0.1/tcp/0'], logLevel: 'error' }
const VOTERS = 3

type Settings = NonNullable<NodeOptions['controlPlane']>

export class Voter extends Forked<VoterCalls> {
  readonly folder = folder()
  peer = ''
  address = ''

  constructor() {
    super(ENTRY)
  }
}

export class ControlPlane implements AsyncDisposable {
  readonly #group: string
  readonly #settings: Settings
  /** The running members. */
  readonly #voters = new Set<Voter>()
  #started = 0

  private constructor(group: string, settings: Settings) {
    this.#group = group
    this.#settings = { expect: VOTERS, ...settings }
  }

  /** Resolves once the voters have elected a leader of `group`, the companion group under test. */
  static async start(group: string, settings: Settings = {}): Promise<ControlPlane> {
    const plane = new ControlPlane(group, settings)
    const [first, ...others] = Array.from({ length: VOTERS }, () => new Voter())
    await plane.add(first!)
    await Promise.all(others.map((voter) => plane.add(voter)))
    await plane.leader()
    return plane
  }

  get voters(): Voter[] {
    return [...this.#voters]
  }

  get addresses(): string[] {
    return Array.from(this.#voters, ({ address }) => address)
  }

  get pids(): number[] {
    return Array.from(this.#voters, ({ pid }) => pid)
  }

  /** Starts the voter's node with an empty folder. */
  async add(voter: Voter): Promise<void> {
    const started = await voter.calls.start({
      ...COMMON,
      name: `voter-${this.#started++}`,
      dataDir: voter.folder.path,
      bootstrap: this.addresses,
      controlPlane: this.#settings
    })
    this.#voters.add(Object.assign(voter, started))
  }

  async kill(voter: Voter): Promise<void> {
    this.#voters.delete(voter)
    await voter.kill()
  }

  leader(): Promise<Voter> {
    const find = async (): Promise<Voter | undefined> => {
      for (const voter of this.#voters) if (await voter.calls.isLeader(this.#group)) return voter
      return undefined
    }
    return poll('a leader', find, { interval: 20 })
  }

  async startProfiles(prefix: string): Promise<void> {
    const leader = await this.leader()
    for (const voter of this.#voters) {
      await voter.calls.startProfile(`${prefix}-${voter === leader ? 'leader' : 'follower'}`)
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const voter of this.#voters) await voter.calls.saveProfile()
    for (const voter of this.#voters) {
      await this.kill(voter)
      voter.folder.remove()
    }
  }
}

/** Starts a node without a disk or settings, as a producer or a worker would be deployed. */
export async function joinAsClient(name: string, bootstrap: string[]): Promise<Node> {
  const node = await createNode({ ...COMMON, name, bootstrap })
  await node.ready({ peers: bootstrap.length, timeout: 30_000 })
  return node
}
