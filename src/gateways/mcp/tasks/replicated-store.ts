/** Keeps each MCP task as one replicated job. */

import { randomUUID } from 'node:crypto'
import type { Agent } from '../../../agent/agent.ts'
import { ReplicatedTasks, type ReplicatedTasksOptions } from '../../tasks/replicated-tasks.ts'
import type { TaskName } from '../../tasks/types.ts'
import type { CallRecord, StoredTask, TaskCall, TaskStore } from './store.ts'

type Options = Omit<ReplicatedTasksOptions, 'protocol' | 'sender'> & { sender(): Agent }

/** A task's id names its agent too, because a job is found by both. */
export class ReplicatedStore implements TaskStore {
  readonly #options: Options

  constructor(options: Options) {
    this.#options = options
  }

  async start({ agent, ...turn }: TaskCall): Promise<string> {
    const task = { agent, id: randomUUID() }
    await this.#tasks(turn.record.ttl).submit(task, 1, turn)
    return idOf(task)
  }

  async get(id: string): Promise<StoredTask | undefined> {
    const name = nameOf(id)
    let turn = await this.#tasks().peek(name)
    const record = turn?.record as CallRecord
    const isWhole = record?.kind === 'hosted' || (record?.kind === 'request' && turn?.position.sequence === 1)
    if (turn?.state === 'completed' && !isWhole) turn = (await this.#tasks().read(name))[0]
    if (turn === undefined || turn.createdAt + record.ttl <= this.#options.clock.now()) return undefined
    const state = turn.state === 'input-required' ? 'failed' : turn.state
    return { ...turn, id, agent: name.agent, record, state, version: turn.position.sequence }
  }

  async changed(known: StoredTask, signal: AbortSignal): Promise<void> {
    const name = nameOf(known.id)
    const turn = await this.#tasks().peek(name, signal)
    if (turn?.state !== 'working' || turn.position.sequence !== known.version) return
    for await (const _ of this.#tasks().watch(name, [turn], signal)) return
  }

  async cancel(id: string): Promise<void> {
    await this.#tasks().cancel(nameOf(id))
  }

  async *ids(): AsyncGenerator<string> {
    for await (const task of this.#tasks().list()) yield idOf(task)
  }

  #tasks(ttl = this.#options.ttl): ReplicatedTasks {
    const sender = this.#options.sender()
    return new ReplicatedTasks({ ...this.#options, protocol: 'mcp', sender, ttl, continues: () => false })
  }
}

function idOf({ agent, id }: TaskName): string {
  return `${id}.${Buffer.from(agent).toString('base64url')}`
}

function nameOf(taskId: string): TaskName {
  const [id = '', agent = ''] = taskId.split('.')
  return { id, agent: Buffer.from(agent, 'base64url').toString() }
}
