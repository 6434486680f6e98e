import assert from 'node:assert/strict'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { releaseRoot } from '../../scripts/release.ts'
import { type Agent, createNode, type KeyValueGroup, type Node, type Receiver } from '../../src/index.ts'
import { within } from '../cli/phoenix.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { importRelease } from '../kit/import-release.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'

const NAMES = ['a', 'b', 'c']

const countDelivery: Receiver = async ({ data: key }, ctx) =>
  ctx.commit([{ type: 'put', key, value: ((await ctx.state.get(key)) ?? 0) + 1 }])

/** A host that loads both other hosts while it runs. Its record of acknowledged work outlives restarts. */
class Host {
  readonly name: string
  /** Ids that were sent to both other hosts and published. */
  readonly sent: string[] = []
  readonly proposed: string[] = []
  readonly publications = new Set<string>()
  /** Hosts that have answered an encrypted request since this set was cleared. */
  readonly answered = new Set<string>()
  node!: Node
  agent!: Agent
  group!: KeyValueGroup
  #loops: Promise<void>[] = []
  #loading = false
  #nextId = 0

  constructor(name: string) {
    this.name = name
  }

  async serve(voters: string[]): Promise<void> {
    this.agent = await this.node.agent(this.name, { receive: countDelivery, handle: { name: () => this.name } })
    const subscription = this.agent.subscribe('orders', { name: 'audit', durable: true, from: 'start' })
    void (async () => {
      for await (const { data } of subscription) this.publications.add(data)
    })()
    this.group = await this.node.consensus('config', { voters, timeout: 60_000 })
  }

  startLoad(): void {
    const others = NAMES.filter((name) => name !== this.name)
    this.#loading = true
    this.#loops = [
      this.#repeat(async (id) => {
        for (const name of others) await this.agent.send(name, id, { delivery: 'exactly-once', durable: true })
        await this.agent.publish('orders', id, { durable: true })
        this.sent.push(id)
      }),
      // Proposals and requests may fail while a host is down. They must succeed again after each step.
      this.#repeat((id) =>
        this.group.propose(id, id).then(
          () => this.proposed.push(id),
          () => {}
        )
      ),
      ...others.map((name) =>
        this.#repeat(() =>
          this.agent.request(name, null, { type: 'name', sign: true, encrypt: true, timeout: 5_000 }).then(
            ({ data }) => this.answered.add(data),
            () => {}
          )
        )
      )
    ]
  }

  async stopLoad(): Promise<void> {
    this.#loading = false
    await Promise.all(this.#loops)
  }

  async #repeat(operation: (id: string) => Promise<unknown>): Promise<void> {
    while (this.#loading) {
      await operation(`${this.name}-${this.#nextId++}`)
      await sleep(100)
    }
  }
}

/** Waits until everything that `from` has sent so far has arrived everywhere. */
async function arrival(from: Host, hosts: Host[]): Promise<void> {
  for (const id of [...from.sent]) {
    for (const to of hosts) {
      await until(`publication ${id} at ${to.name}`, () => to.publications.has(id))
      if (to === from) continue
      await until(`message ${id} at ${to.name}`, async () => (await to.agent.state.get(id)) !== undefined)
      assert.equal(await to.agent.state.get(id), 1, `deliveries of ${id} to ${to.name}`)
    }
  }
}

/** Waits until each host has completed new work of every kind with both others. */
async function progress(hosts: Host[]): Promise<void> {
  const waits = hosts.map(async (host) => {
    const [sent, proposed] = [host.sent.length, host.proposed.length]
    host.answered.clear()
    await until(`sends of ${host.name}`, () => host.sent.length >= sent + 3)
    await until(`proposals of ${host.name}`, () => host.proposed.length >= proposed + 3)
    await until(`replies to ${host.name}`, () => host.answered.size === 2)
    await arrival(host, hosts)
  })
  await Promise.all(waits)
}

needs('git', 'tar').describe('a rolling upgrade from the release [slow]', () => {
  it('loses no acknowledged work and repeats no exactly-once effect', async function () {
    // The first run installs the release.
    this.timeout(300_000)
    const release = await importRelease(releaseRoot())
    await using folder = await temporaryFolder()
    await using cleanup = new AsyncDisposableStack()
    const hosts = NAMES.map((name) => new Host(name))
    const start = async (host: Host, create: typeof createNode, peers: Host[]): Promise<void> => {
      const bootstrap = peers.flatMap(({ node }) => node.multiaddrs.map(String))
      host.node = cleanup.use(await create({ dataDir: join(folder.path, host.name), bootstrap }))
      cleanup.defer(() => host.stopLoad())
    }

    for (const [i, host] of hosts.entries()) await start(host, release.createNode, hosts.slice(0, i))
    const voters = hosts.map(({ node }) => String(node.peerId))
    await Promise.all(hosts.map((host) => host.serve(voters)))
    for (const host of hosts) host.startLoad()
    await progress(hosts)

    for (const host of hosts) {
      const others = hosts.filter((other) => other !== host)
      await host.stopLoad()
      await host.node.stop()
      const dataDir = join(folder.path, host.name)
      const backup = await within(['data', 'backup', `${dataDir}.tar.gz`, '--data', dataDir])
      assert.equal(backup.code, 0, backup.stderr)
      const before = others.map(({ sent }) => sent.length)
      await until('a backlog', () => others.every(({ sent }, i) => sent.length >= before[i]! + 3))
      await start(host, createNode, others)
      await host.serve(voters)
      host.startLoad()
      await progress(hosts)
    }

    await Promise.all(hosts.map((host) => host.stopLoad()))
    const proposed = hosts.flatMap((host) => host.proposed)
    for (const host of hosts) {
      await arrival(host, hosts)
      assert.deepEqual(await Promise.all(proposed.map((id) => host.group.read(id, { timeout: 60_000 }))), proposed)
      for await (const letter of host.node.deadLetters.list()) assert.fail(`dead letter: ${letter.code}`)
    }
  })
})
