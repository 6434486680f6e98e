/** Messages with `to: 'all'`, and `gather()`. Success means that no instance was left out, not even an absent one. */

import type { Agent } from '../../../../../src/index.ts'
import { SPREAD_MS } from '../contacts.ts'
import type { Process } from '../process.ts'
import type { Pattern, Program } from '../program.ts'

export class Broadcasts implements Pattern {
  readonly #program: Program
  readonly #hosts: number[]
  /** The ids that each instance has handled. */
  readonly #handled = new Map<Process, Set<number>>()
  /** For each process, the instances that it has had time to learn of. */
  readonly #known = new Map<Process, Set<Process>>()

  constructor(program: Program) {
    this.#program = program
    this.#hosts = program.chance.happens(0.5) ? [...program.plan.hosts.keys()] : program.drawHosts()
  }

  async launch(process: Process): Promise<void> {
    this.#known.set(process, new Set())
    if (!this.#hosts.includes(process.host)) return
    const handled = new Set<number>()
    await process.node.agent('cache', {
      receive: { invalidate: ({ data }) => void handled.add(data) },
      handle: { size: () => handled.size }
    })
    this.#handled.set(process, handled)
  }

  sample(): void {
    for (const [process, known] of this.#known) {
      for (const instance of this.#handled.keys())
        if (this.#program.contacts.areTogether(process, instance, SPREAD_MS)) known.add(instance)
    }
  }

  async act(process: Process, client: Agent): Promise<void> {
    const program = this.#program
    const [id, began] = [program.nextId(), program.now]
    const { contacts } = program
    const instances = contacts.expectedBy(process).filter((other) => this.#handled.has(other))
    const known = new Set(this.#known.get(process))
    const left = program.chance.happens(0.7)
      ? await this.#send(process, client, id)
      : await this.#ask(process, client, id)
    const expected = contacts.expectedBy(process)
    for (const instance of instances) {
      const isKnown = known.has(instance) || contacts.wasThere(instance, process, SPREAD_MS)
      if (!isKnown || instance.isStopping || !left(instance)) continue
      if (program.excuse('long-absence', contacts.hasJustReturned(instance, began))) continue
      const excuse = instance.sleptBetween(began, program.now) ? 'long-absence' : 'separate-meshes'
      const details = { id, caller: process.name, instance: instance.name }
      program.must(
        program.excuse(excuse, !expected.includes(instance)),
        'a call to all leaves no instance out',
        details
      )
    }
  }

  /** Both calls resolve with a test of whether an instance was silently left out. */
  async #send(process: Process, client: Agent, id: number): Promise<(instance: Process) => boolean> {
    const send = () => client.send('cache', id, { type: 'invalidate', to: 'all' })
    const { error } = await this.#program.call(process, 'send to all', id, send)
    return (instance) => error === undefined && !this.#handled.get(instance)!.has(id)
  }

  async #ask(process: Process, client: Agent, id: number): Promise<(instance: Process) => boolean> {
    const gather = () => Array.fromAsync(client.gather('cache', null, { type: 'size' }))
    const result = await this.#program.call(process, 'gather', id, gather)
    return (instance) => result.error === undefined && !result.value.some(({ peer }) => peer === instance.peer)
  }
}
