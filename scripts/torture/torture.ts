/** Repeatedly kills two processes while one sends durable messages to the other, and counts losses and duplicates. */

import { mkdtemp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { NodeOptions } from '../../src/index.ts'
import { type HostProcess, hostProcess } from '../../test/kit/host-process.ts'
import type { DiskFaults } from '../../test/kit/volatile-disk.ts'
import type { Guarantee } from './host-script.ts'

type HostScript = typeof import('./host-script.ts')
type Host = HostProcess<HostScript>
type Role = 'sender' | 'receiver'

const HOST_SCRIPT = new URL('./host-script.ts', import.meta.url)
/** Messages per call and concurrent calls, giving 256 in flight. Half of the calls wait for final receipts. */
const CHUNK = 4
const CALLS = 64
/** Time for all messages to settle after the last kill, in ms. It is well above every timeout. */
const TIMEOUT_MS = 120_000

export interface TortureOptions {
  guarantee: Guarantee
  /** Number of messages to have acknowledged before the kills stop. */
  messages: number
  /** Number of kills of either process, at random times. */
  kills: number
  /** If set, uses a fault-injecting disk that loses unsynced writes on a kill. Defaults to the real disk. */
  faults?: DiskFaults | undefined
  told?: (text: string) => void
}

/** The result of a torture run. */
export interface Report {
  /** Number of messages acknowledged to the sender. */
  acknowledged: number
  /** Number of messages that got an error or no response. */
  unknown: number
  /** Acknowledged messages that never took effect. */
  lost: number[]
  /** Messages that took effect more than once. */
  twice: number[]
  kills: Record<Role, number>
}

export class Torture implements AsyncDisposable {
  readonly #options: TortureOptions
  readonly #folder: string
  readonly #hosts = new Map<Role, Host>()
  readonly #addresses = new Map<Role, string>()
  readonly #acknowledged = new Set<number>()
  readonly #kills: Record<Role, number> = { sender: 0, receiver: 0 }
  #next = 0

  private constructor(options: TortureOptions, folder: string) {
    this.#options = options
    this.#folder = folder
  }

  static async begin(options: TortureOptions): Promise<Torture> {
    const torture = new Torture(options, await mkdtemp(join(tmpdir(), 'phoenix-torture-')))
    await torture.#start('receiver')
    await torture.#start('sender')
    return torture
  }

  async run(): Promise<Report> {
    const { messages } = this.#options
    const sending = Promise.all(Array.from({ length: CALLS }, (_, i) => this.#send(i % 2 === 0)))
    await Promise.all([sending, this.#kill()])
    let effects = await this.#effects()
    const lost = (): number[] => [...this.#acknowledged].filter((number) => !effects.has(number))
    for (const end = performance.now() + TIMEOUT_MS; lost().length > 0 && performance.now() < end; ) {
      await sleep(250)
      effects = await this.#effects()
    }
    this.#told(`${this.#acknowledged.size} of ${messages} acknowledged`)
    return {
      acknowledged: this.#acknowledged.size,
      unknown: this.#next - this.#acknowledged.size,
      lost: lost(),
      twice: [...effects].filter(([, count]) => count > 1).map(([number]) => number),
      kills: this.#kills
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([...this.#hosts.values()].map((host) => host.kill()))
    await rm(this.#folder, { recursive: true, force: true })
  }

  /** Sends chunks of new numbers until enough are acknowledged. */
  async #send(toTheEnd: boolean): Promise<void> {
    const { messages, guarantee } = this.#options
    while (this.#acknowledged.size < messages) {
      const numbers = Array.from({ length: CHUNK }, () => this.#next++)
      const host = this.#hosts.get('sender')!
      try {
        for (const number of await host.call('send', guarantee, numbers, toTheEnd)) this.#acknowledged.add(number)
      } catch (error) {
        const wasKilled = host.exited && host.exitCode === null
        if (!wasKilled) throw error
        // The sender was killed before it replied, so these outcomes are unknown.
        while (this.#hosts.get('sender') === host) await sleep(10)
      }
    }
  }

  /** Spaces kills by message count, so that each interrupts work regardless of machine speed. */
  async #kill(): Promise<void> {
    const { messages, kills } = this.#options
    for (let i = 0; i < kills; i++) {
      const due = ((i + Math.random()) / kills) * messages
      while (this.#acknowledged.size < Math.min(due, messages)) await sleep(1)
      await sleep(Math.random() * 20)
      const role = i % 3 === 0 ? 'sender' : 'receiver'
      this.#told(`${this.#acknowledged.size} acknowledged: kill -9 of the ${role}`)
      this.#kills[role]++
      const host = this.#hosts.get(role)!
      await host.kill()
      if (host.exitCode !== null) throw new Error(`The ${role} exited with code ${host.exitCode} before it was killed.`)
      await this.#start(role)
    }
  }

  async #start(role: Role): Promise<void> {
    const { guarantee } = this.#options
    const others = [...this.#addresses].filter(([other]) => other !== role).map(([, address]) => address)
    const address = this.#addresses.get(role)
    const options = {
      name: role,
      dataDir: join(this.#folder, role),
      listen: [address?.replace(/\/p2p\/.*/, '') ?? '/ip4/127.0.0.1/tcp/0'],
      bootstrap: others
    }
    const host = await this.#up(options)
    this.#addresses.set(role, host.addresses[0]!)
    if (role === 'receiver') await host.call('receive', guarantee, this.#journal)
    this.#hosts.set(role, host)
  }

  /** Starts a host, retrying if a disk fault makes start-up fail. */
  async #up(options: NodeOptions): Promise<Host> {
    for (let failures = 0; ; failures++) {
      try {
        return await hostProcess<HostScript>(HOST_SCRIPT, options, this.#options.faults)
      } catch (error) {
        if (this.#options.faults?.syncFailure === undefined || failures === 10) throw error
      }
    }
  }

  async #effects(): Promise<Map<number, number>> {
    if (this.#options.guarantee === 'exactly-once') return this.#hosts.get('receiver')!.call('effects')
    const counts = new Map<number, number>()
    const lines = (await readFile(this.#journal, 'utf8').catch(() => '')).split('\n')
    for (const line of lines.slice(0, -1)) counts.set(Number(line), (counts.get(Number(line)) ?? 0) + 1)
    return counts
  }

  get #journal(): string {
    return join(this.#folder, 'journal')
  }

  #told(text: string): void {
    this.#options.told?.(text)
  }
}
