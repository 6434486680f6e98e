/**
 * Plain and delayed messages. A plain send resolves only after its handler has finished. A delayed message is handled
 * after its due time, unless it was cancelled, in which case it is never handled.
 */

import type { Agent, MeshError, Receiver } from '../../../../../src/index.ts'
import { Violation } from '../../../violation.ts'
import { SPREAD_MS } from '../contacts.ts'
import type { Process } from '../process.ts'
import { badItem, type Pattern, type Program } from '../program.ts'

interface Delayed {
  readonly id: number
  readonly messageId: string
  readonly sender: Process
  readonly dueAt: number
  state: 'scheduled' | 'cancelling' | 'cancelled'
  /** The rejection of `receipt.settled`. */
  error?: MeshError
  /** Whether a running host of the agent has been in contact with the sender since the due time. */
  hadHost?: boolean
  /** Whether the sender had a dead letter of it when it failed. */
  isKept?: boolean
}

export class Messages implements Pattern {
  readonly #program: Program
  readonly #hosts: number[]
  /** When each message's handler first finished. */
  readonly #handled = new Map<number, number>()
  readonly #delayed: Delayed[] = []

  constructor(program: Program) {
    this.#program = program
    this.#hosts = program.drawHosts()
  }

  async launch(process: Process): Promise<void> {
    if (!this.#hosts.includes(process.host)) return
    const note: Receiver = async ({ data: { id, ms, isBad } }) => {
      await process.wait(ms)
      if (isBad) throw badItem(id)
      if (!this.#handled.has(id)) this.#handled.set(id, this.#program.now)
    }
    await process.node.agent('mailbox', { receive: { note } })
  }

  act(process: Process, client: Agent): Promise<void> {
    const { chance } = this.#program
    if (chance.happens(0.15)) return this.#cancel(process, client)
    return chance.happens(0.5) ? this.#send(process, client) : this.#schedule(process, client)
  }

  async #send(process: Process, client: Agent): Promise<void> {
    const program = this.#program
    const data = { id: program.nextId(), ms: program.chance.magnitude(1, 800), isBad: program.chance.happens(0.1) }
    const send = () => client.send('mailbox', data, { type: 'note' })
    const { error } = await program.call(process, 'send', data.id, send, data.isBad)
    program.must(error !== undefined || this.#handled.has(data.id), 'a message that resolved was handled', data)
  }

  async #schedule(sender: Process, client: Agent): Promise<void> {
    const program = this.#program
    const [id, delay] = [program.nextId(), Math.round(program.chance.magnitude(200, program.isCalm ? 1_000 : 20_000))]
    const dueAt = program.now + delay
    const send = () => client.send('mailbox', { id, ms: 1 }, { type: 'note', delay })
    const result = await program.call(sender, `send after ${delay} ms`, id, send)
    if (result.error !== undefined) return
    const message: Delayed = { id, messageId: result.value.id, sender, dueAt, state: 'scheduled' }
    this.#delayed.push(message)
    await result.value.settled.catch((error: MeshError) => (message.error = error))
    if (message.error?.code !== 'ERR_NO_RESPONDERS') return
    const letters = await Array.fromAsync(sender.node.deadLetters.list())
    message.isKept = letters.some((letter) => letter.id === message.messageId)
  }

  sample(): void {
    const { contacts, processes, now } = this.#program
    const hosts = processes.filter(({ host, isActive }) => isActive && this.#hosts.includes(host))
    for (const message of this.#delayed) {
      if (message.hadHost || message.error !== undefined || now < message.dueAt) continue
      message.hadHost = hosts.some((host) => contacts.areTogether(message.sender, host, SPREAD_MS))
    }
  }

  /** A message can also be cancelled by the next process on the same disk. */
  async #cancel(process: Process, client: Agent): Promise<void> {
    const program = this.#program
    const message = this.#delayed.find(
      ({ sender, dueAt, state }) => sender.storage === process.storage && state === 'scheduled' && dueAt > program.now
    )
    if (message === undefined) return
    message.state = 'cancelling'
    const result = await program.call(process, 'cancel', message.id, () => client.cancel(message.messageId))
    if (result.error !== undefined) return
    if (!result.value) message.state = 'scheduled'
    else if (program.now < message.dueAt) message.state = 'cancelled'
  }

  *missing(): Iterable<Violation> {
    const program = this.#program
    const lost = new Map<Process, number>()
    for (const message of this.#delayed) {
      const { id, sender, dueAt, state, error } = message
      const handledAt = this.#handled.get(id)
      const details = { id, sender: sender.name, dueAt, handledAt, error: error?.code }
      if (handledAt !== undefined) {
        program.must(state !== 'cancelled', 'a cancelled message is not handled', details)
        // Wall clocks count whole ms.
        program.must(handledAt >= dueAt - 1, 'a delayed message waits for its due time', details)
      } else if (state === 'scheduled' && !this.#hasExpired(message)) {
        lost.set(sender, (lost.get(sender) ?? 0) + 1)
        if (
          !program.excuse(
            'abandoned',
            lost.get(sender)! <= (sender.abandoned.delayedMessages ?? 0) + (sender.abandoned.messages ?? 0)
          )
        )
          yield new Violation('a delayed message is handled', { ...details, abandoned: sender.abandoned })
      }
    }
  }

  /** Whether the receipt reported a failure after a minute in which a host slept, or in which none ran. */
  #hasExpired({ dueAt, error, hadHost, isKept }: Delayed): boolean {
    const hasFailed = error !== undefined && error.code !== 'ERR_STOPPED'
    const isAway = (process: Process): boolean =>
      process.sleeps.some(({ from, to }) => to > dueAt && to - from > 40_000)
    const hadNoHost = !hadHost && isKept === true
    return this.#program.excuse('long-absence', hasFailed && (hadNoHost || this.#program.processes.some(isAway)))
  }
}
