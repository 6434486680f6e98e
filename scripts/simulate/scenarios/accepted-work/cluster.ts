/** Starts, stops, crashes and suspends the processes of a run. Nodes get default options, except what the plan says. */

import { assemble } from '../../../../src/node/assemble.ts'
import { resolveSimulatedConfig } from '../../../../src/testing/node-config.ts'
import { World } from '../../../../src/testing/world.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import { Contacts } from './contacts.ts'
import type { Plan } from './plan.ts'
import { Process } from './process.ts'

/** The time between the end of `stop()` and the exit, in which the program sees its last calls fail. */
const EXIT_MS = 50
/** The simulation opens no socket. A host in a bootstrap list has a fixed port, which tells a seed that it may have peers. */
const LISTEN = '127.0.0.1:4001'

export class Cluster {
  readonly world: World
  /** Every process of the run, in the order of their starts. */
  readonly processes: Process[] = []
  readonly contacts: Contacts
  readonly #plan: Plan
  #starts = 0

  constructor(sim: SimulationRun, plan: Plan) {
    const { chance, seed } = sim
    const latency = [0.2, chance.pick([2, 10, 60])] as const
    const disks = { syncLatency: [0.2, chance.pick([2, 10, 40])] as const }
    this.world = new World({ ...sim.network(0.01), latency, seed, disks })
    this.contacts = new Contacts(plan, this.processes, () => this.now)
    this.#plan = plan
  }

  get now(): number {
    return this.world.time.now
  }

  get active(): Process[] {
    return this.processes.filter(({ isActive }) => isActive)
  }

  note(text: string): void {
    this.world.trace.lines.push(`${this.now.toFixed(3)} # ${text}`)
  }

  /** A process without a disk is a new node. It takes over the host's name, which the bootstrap lists contain. */
  async start(host: number): Promise<Process> {
    const { hasDisk, bootstrap, expect } = this.#plan.hosts[host]!
    const name = `host-${host}.${++this.#starts}`
    const label = labelOf({ name, host, hasDisk })
    this.note(`start ${name}`)
    const slot = await this.world.place(label)
    this.world.alias(`host-${host}`, label)
    const options = {
      name,
      listen: [LISTEN],
      bootstrap: bootstrap.map((other) => `/memory/host-${other}`),
      ...(expect !== undefined && { controlPlane: { expect } }),
      ...(this.#plan.retention !== undefined && { limits: { retention: this.#plan.retention } })
    }
    const platform = hasDisk ? slot : { ...slot, disk: undefined, marks: undefined }
    const node = await assemble(resolveSimulatedConfig(options, hasDisk), platform)
    const process = new Process(name, host, hasDisk, node, slot.clock)
    this.processes.push(process)
    return process
  }

  /** Stops a process gracefully. Rejects if `stop()` fails with anything but abandoned work or a full disk. */
  async stop(process: Process): Promise<void> {
    this.note(`stop ${process.name}`)
    process.stoppingAt = this.now
    try {
      await process.node.stop()
    } catch (error) {
      const { code, details } = error as { code?: string; details: Record<string, number> }
      const isFull = code === 'ERR_STORAGE' && process.wasFullBetween(process.stoppingAt, this.now)
      if (code !== 'ERR_ABANDONED' && !isFull) throw error
      process.abandoned = isFull ? { storage: 1 } : details
    }
    process.stoppedAt = this.now
    this.note(`${process.name} has stopped, and abandoned ${JSON.stringify(process.abandoned)}`)
    await this.world.sleep(EXIT_MS)
    this.world.crash(labelOf(process))
  }

  /** Ends the run. What the processes have not finished is discarded. */
  async end(): Promise<void> {
    const { active } = this
    for (const process of active) process.stoppingAt = this.now
    await Promise.all(active.map(({ node }) => node.stop({ drain: false })))
  }

  /** If the crash is `silent`, as a power loss is, the peers get no connection reset. */
  crash(process: Process, silent: boolean): void {
    this.note(`${process.name} crashes${silent ? ' silently' : ''}`)
    process.hasCrashed = true
    process.stoppingAt = process.stoppedAt = this.now
    this.world.crash(labelOf(process), { silent })
  }

  /** Makes every write of the process fail. Returns the call that frees space. */
  fillDisk(process: Process): () => void {
    const { conditions } = this.world.disks.get(labelOf(process))!
    const period = { from: this.now, to: Number.POSITIVE_INFINITY }
    this.note(`the disk of ${process.name} is full`)
    process.fullDisks.push(period)
    conditions.capacity = 0
    return () => {
      this.note(`the disk of ${process.name} has space`)
      period.to = this.now
      conditions.capacity = Number.POSITIVE_INFINITY
    }
  }

  stepClock(process: Process, ms: number): void {
    this.note(`the clock of ${process.name} steps by ${ms} ms`)
    process.hasStepped = true
    this.world.shiftClock(labelOf(process), ms)
  }

  /** Suspends a process. If it is also `offline`, its peers' connections to it time out. Returns the call that wakes it. */
  suspend(process: Process, offline: boolean): () => void {
    const label = labelOf(process)
    const peers = offline ? this.active.filter((other) => other !== process).map(labelOf) : []
    const sleep = { from: this.now, to: Number.POSITIVE_INFINITY }
    this.contacts.sample()
    this.note(`${process.name} sleeps${offline ? ' offline' : ''}`)
    process.sleeps.push(sleep)
    this.world.pause(label)
    for (const peer of peers) this.world.cut(label, peer)
    return () => {
      this.note(`${process.name} wakes`)
      sleep.to = this.now
      for (const peer of peers) this.world.heal(label, peer)
      this.world.resume(label)
    }
  }
}

function labelOf({ name, host, hasDisk }: Pick<Process, 'name' | 'host' | 'hasDisk'>): string {
  return hasDisk ? `host-${host}` : name
}
