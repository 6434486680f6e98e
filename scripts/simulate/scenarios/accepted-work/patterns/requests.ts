/**
 * Requests, some of which change the state of their agent. A reply belongs to its request, and a handler that commits
 * nothing runs at most once. Concurrent changes are neither lost nor refused.
 */

import type { Agent, RequestHandler } from '../../../../../src/index.ts'
import type { Process } from '../process.ts'
import { badItem, type Pattern, type Program } from '../program.ts'

export class Requests implements Pattern {
  readonly #program: Program
  readonly #hosts: number[]
  readonly #started = new Set<number>()
  /** The tickets that callers have received, each with the storage that issued it. */
  readonly #tickets = new Set<string>()

  constructor(program: Program) {
    this.#program = program
    this.#hosts = program.drawHosts()
  }

  async launch(process: Process): Promise<void> {
    if (!this.#hosts.includes(process.host)) return
    const echo: RequestHandler = async ({ data: { id, ms, isBad } }) => {
      this.#program.must(!this.#started.has(id), 'a request runs at most once', { id })
      this.#started.add(id)
      await process.wait(ms)
      if (isBad) throw badItem(id)
      return id
    }
    const ticket: RequestHandler = async (_, ctx) => {
      const number = ((await ctx.state.get('last')) ?? 0) + 1
      await process.wait(20)
      await ctx.commit([{ type: 'put', key: 'last', value: number }])
      return `${process.storage} ${number}`
    }
    // Each host issues its own series of tickets.
    await process.node.agent('desk', { handle: { echo, ticket }, coordinated: false })
  }

  act(process: Process, client: Agent): Promise<unknown> {
    if (this.#program.chance.happens(0.6)) return this.#echo(process, client)
    return Promise.all([this.#drawTicket(process, client), this.#drawTicket(process, client)])
  }

  async #echo(process: Process, client: Agent): Promise<void> {
    const program = this.#program
    const data = { id: program.nextId(), ms: program.chance.magnitude(1, 2_000), isBad: program.chance.happens(0.15) }
    const request = () => client.request('desk', data, { type: 'echo' })
    const result = await program.call(process, 'request', data.id, request, data.isBad)
    if (result.error === undefined)
      program.must(result.value.data === data.id && !data.isBad, 'a reply belongs to its request', data)
  }

  async #drawTicket(process: Process, client: Agent): Promise<void> {
    const program = this.#program
    const id = program.nextId()
    const result = await program.call(process, 'ticket', id, () => client.request('desk', null, { type: 'ticket' }))
    program.must(result.error?.code !== 'ERR_CONFLICT', 'a request runs again after a conflict', { id })
    if (result.error !== undefined) return
    const ticket = result.value.data
    program.must(!this.#tickets.has(ticket), 'no commit is lost', { id, ticket })
    this.#tickets.add(ticket)
  }
}
