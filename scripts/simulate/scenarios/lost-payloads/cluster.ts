/** Voters whose stored pages can be deleted, and a client that submits jobs and publications and checks what comes back. */

import { MeshError } from '../../../../protocols/errors.ts'
import { CONTROL_PLANE } from '../../../../src/consensus/control-plane/names.ts'
import { planRecovery } from '../../../../src/consensus/replica/recovery-plan.ts'
import type { Agent, ConsensusStatus, JobRecord, Node, SubscribeOptions } from '../../../../src/index.ts'
import { Violation } from '../../violation.ts'
import { type RunningHost, SimulatedHosts } from '../paged-groups/simulated-hosts.ts'

export const VOTERS = [0, 1, 2]
export const CLIENT = 4
const REPLICATED = { durable: 'replicated', timeout: 60_000 } as const
export const READERS = {
  subscription: { durable: 'replicated', name: 'audit', from: 'start' },
  'queue group': { durable: 'replicated', queue: 'billing', from: 'start' }
} as const satisfies Record<string, SubscribeOptions>

/** The ids of jobs, and the data of publications. */
const ITEM = /(?:job|publication)-\d{3}/g

/** What one reader has got, and the reasons of its gaps. */
export interface Reading {
  readonly items: string[]
  readonly gaps: unknown[]
}

export function must(holds: boolean, invariant: string, details: Record<string, unknown> = {}): void {
  if (!holds) throw new Violation(invariant, details)
}

export class Cluster extends SimulatedHosts<{ agent: Agent }> {
  /** The data that was sent with each id, and the data with which a worker ran it. */
  readonly sent = new Map<string, string>()
  readonly ran: [id: string, data: unknown][] = []
  readonly published: string[] = []
  #items = 0

  get node(): Node {
    return this.running.get(CLIENT)!.node
  }

  protected async launch(_host: number, running: RunningHost<{ agent: Agent }>): Promise<void> {
    running.agent = await running.node.agent('front')
  }

  get #agent(): Agent {
    return this.running.get(CLIENT)!.agent!
  }

  /** Advances time until the call has settled. */
  call<T>(promise: Promise<T>): Promise<T> {
    return this.run(promise)
  }

  async healthy(hosts: readonly number[]): Promise<void> {
    const expected = hosts.map((host) => this.peerOf(host)).sort()
    await this.until('every voter catches up, even if payloads are lost', async () => {
      const statuses = await Promise.all(hosts.map((host) => this.status(host)))
      return statuses.every((status) => status?.isHealthy && `${status.voters.toSorted()}` === `${expected}`)
    })
  }

  async leader(group: string, among: readonly number[]): Promise<number> {
    const leads = (host: number): boolean =>
      this.groupsOf(host).some((status) => status.group === group && status.role === 'leader')
    await this.until('a leader is elected', async () => among.some(leads))
    return among.find(leads)!
  }

  groupsOf(host: number): (ConsensusStatus & { group?: string })[] {
    const { node } = this.running.get(host)!
    return [...node.consensusGroups().map((group) => group.status()), ...node.controlPlane().groups]
  }

  #next(kind: string): string {
    return `${kind}-${String(++this.#items).padStart(3, '0')}`
  }

  async submit(agent: string, bytes: number, options: object = {}, host = CLIENT): Promise<string> {
    const id = this.#next('job')
    this.sent.set(id, id.padEnd(bytes, '.'))
    await this.running.get(host)!.agent!.send(agent, this.sent.get(id), { ...REPLICATED, id, ...options })
    return id
  }

  async resend(agent: string, id: string): Promise<void> {
    await this.run(this.#agent.send(agent, this.sent.get(id), { ...REPLICATED, id }))
  }

  async publish(bytes: number, host = CLIENT): Promise<void> {
    const item = this.#next('publication')
    this.published.push(item)
    await this.running.get(host)!.agent!.publish('orders', item.padEnd(bytes, '.'), REPLICATED)
  }

  /** The result and the two parts of progress repeat the job's id. */
  async work(agent: string): Promise<void> {
    const opened = this.node.agent(agent, {
      receive: async ({ id, data }, ctx) => {
        this.ran.push([id, data])
        for (const part of [1, 2]) await ctx.progress(`${id} ${part}`)
        return `${id} done`
      }
    })
    await this.run(opened)
  }

  read(options: SubscribeOptions): Reading {
    const reading: Reading = { items: [], gaps: [] }
    const subscription = this.#agent.subscribe('orders', options)
    const loop = async (): Promise<void> => {
      try {
        for await (const { data } of subscription) reading.items.push(String(data).replaceAll('.', ''))
      } catch (error) {
        if (!(error instanceof MeshError) || error.code !== 'ERR_GAP') return
        reading.gaps.push(error.details?.['reason'])
        return loop()
      }
    }
    void loop()
    return reading
  }

  async list(): Promise<JobRecord[]> {
    return this.run(Array.fromAsync(this.node.jobs.list({ timeout: 60_000 }))).catch((error: unknown) => {
      throw new Violation('list() works while payloads are missing', { error: String(error) })
    })
  }

  /** Returns the items in each page that a stopped voter has stored, by key. */
  pagesOf(host: number): Promise<Map<string, string[]>> {
    return this.offline(host, async (store) => {
      const pages = new Map<string, string[]>()
      for (const prefix of ['jobs/page/', 'topics/page/'])
        for await (const [key, bytes] of store.entries(prefix))
          pages.set(key, Buffer.from(bytes).toString('latin1').match(ITEM) ?? [])
      return pages
    })
  }

  /** Deletes pages of a stopped voter, as a repair of their records does. */
  async deletePages(host: number, keys: readonly string[]): Promise<void> {
    this.note(`host ${host} loses ${keys.join(', ')}`)
    await this.offline(host, (store) => store.write(keys.map((key) => ({ key, value: undefined }))))
  }

  /** Does what `phoenix consensus recover control-plane` does on a stopped voter. */
  async recover(host: number): Promise<void> {
    this.note(`host ${host} is recovered`)
    await this.offline(host, async (store, marks) => {
      await (await planRecovery(store, marks, CONTROL_PLANE, this.peerOf(host))).confirm()
    })
  }

  /** Asks `member` until the groups have these voters. */
  async setVoters(member: number, voters: readonly number[]): Promise<void> {
    const expected = `${voters.map((host) => this.peerOf(host)).sort()}`
    await this.until('the voters can be changed, even if payloads are lost', async () => {
      this.changeVoters(member, voters)
      await this.wait(500)
      const groups = voters.flatMap((host) => this.groupsOf(host))
      return groups.every((status) => `${status.voters.toSorted()}` === expected)
    })
    await this.healthy(voters)
    // A joint configuration shows the new voters already, and still needs the old ones.
    await this.wait(1_000)
  }
}
