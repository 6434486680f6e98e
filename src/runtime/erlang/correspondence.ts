import { inspect } from 'node:util'
import { type Said, writeCall, writeCast } from '../../../protocols/distributed-erlang/mail.ts'
import { parsePid } from '../../../protocols/distributed-erlang/marks.ts'
import { writeSendHead } from '../../../protocols/distributed-erlang/signal-writer.ts'
import { DEFAULT_TYPE } from '../../../protocols/envelope/create.ts'
import { MAX_ATOM } from '../../../protocols/envelope/erlang-term/constants.ts'
import { writeData } from '../../../protocols/envelope/erlang-term/data-writer.ts'
import { TermOutput } from '../../../protocols/envelope/erlang-term/output.ts'
import { type Pid, Reference } from '../../../protocols/envelope/erlang-term/terms.ts'
import { Kind, refuse } from '../../../protocols/envelope/kinds.ts'
import type { Message } from '../../../protocols/envelope/message.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { type Numbered, NumberedTable } from '../../core/delivery/numbered.ts'
import type { Inbound } from '../delivery/inbound.ts'
import type { ServedCall } from '../delivery/served-call.ts'
import type { Clock } from '../ports.ts'
import type { Connection } from './connection.ts'
import type { Processes } from './processes.ts'

/** Processes that are watched at one time; the oldest is watched anew when it is written to again. A guess. */
const MOST_WATCHED = 4_096
/** Bits of a reference's first word that count. */
const FIRST_WORD = 2 ** 18

/** A process there that somebody here writes to. It is monitored, so that what it never gets is known. */
interface Addressed {
  readonly name: string
  readonly to: Pid | string
  /** What stands in front of each message to it. */
  readonly head: Uint8Array
  readonly watch: number
  /** Why it is gone. */
  gone: unknown
}

/** Something that ends with an answer, or with its process. */
interface Awaited extends Numbered {
  readonly process: Addressed
  answered(data: unknown): void
  failed(error: MeshError): void
}

/** What agents here say to processes on one other node, over one connection. */
export class Correspondence {
  readonly #connection: Connection
  readonly #processes: Processes
  readonly #clock: Clock
  readonly #measured: (rtt: number) => void
  readonly #addressed = new Map<string, Addressed>()
  readonly #watches = new Map<number, Addressed>()
  readonly #awaited: NumberedTable<Awaited>
  #numbers = 0
  #unconfirmed: { inbound: Inbound; process: Addressed }[] = []

  constructor(connection: Connection, processes: Processes, clock: Clock, measured: (rtt: number) => void) {
    this.#connection = connection
    this.#processes = processes
    this.#clock = clock
    this.#measured = measured
    this.#awaited = new NumberedTable(connection.peer.creation)
  }

  /** Somebody here waits for an answer from there. */
  get waits(): boolean {
    return this.#awaited.size > 0
  }

  /** `Process ! Data`, or a cast where the message has a type of its own. */
  deliver(inbound: Inbound): void {
    const process = this.#process(inbound.target)
    if (process === undefined) {
      inbound.refuse(absent(inbound.target))
      return
    }
    const said = saidBy(inbound.message)
    const { out } = this.#connection
    const start = this.#connection.begin(process.head)
    try {
      if (said.type === undefined) writeData(out, said.data)
      else writeCast(out, said)
    } catch {
      this.#connection.cut(start)
      inbound.refuse(unwritable(said.data))
      return
    }
    this.#connection.end(start)
    if (inbound.timeout === undefined) this.#handed(inbound)
    else this.#confirm(inbound, process)
  }

  /** Nobody waits for its end, but its sender is slowed by it. */
  #handed(inbound: Inbound): void {
    const room = this.#connection.room()
    if (room === undefined) inbound.done()
    else void room.then(() => inbound.done())
  }

  /**
   * Erlang acknowledges nothing, but signals on a connection are handled in order: once the kernel there answers a question
   * that was asked behind a message, that is in its process's mailbox, or a `down` has come.
   */
  #confirm(inbound: Inbound, process: Addressed): void {
    if (this.#unconfirmed.push({ inbound, process }) === 1) queueMicrotask(() => this.#ask())
  }

  #ask(): void {
    const asked = this.#unconfirmed
    const from = this.#clock.monotonic()
    this.#unconfirmed = []
    const end = (error?: MeshError): void => {
      for (const { inbound, process } of asked) {
        const failure = error ?? (process.gone === undefined ? undefined : absent(process.name))
        if (failure === undefined) inbound.done()
        else inbound.refuse(failure)
      }
    }
    const question = { type: 'is_auth', data: { $atom: this.#processes.self.node } }
    this.#call(this.#process('net_kernel')!, this.#processes.self, question, {
      answered: () => {
        this.#measured(this.#clock.monotonic() - from)
        end()
      },
      failed: end
    })
  }

  /** `gen_server:call(Process, Said)`, for as long as somebody waits. */
  serve(call: ServedCall): void {
    call.release()
    // The call may have been cancelled while the connection was being set up.
    if (call.over) return
    const { message, target } = call
    const said = saidBy(message)
    if (isStream(said.data)) {
      call.fail(new MeshError('ERR_UNSUPPORTED', 'an Erlang process takes no stream'))
      return
    }
    const process = this.#process(target)
    if (process === undefined) {
      call.fail(absent(target))
      return
    }
    const source = sourceOf(this.#connection.peer.node, target)
    const attributes = { source, type: `${message.type}.reply` }
    try {
      const number = this.#call(process, this.#processes.sender(message.source), said, {
        answered: (data) => {
          if (call.stream) {
            call.part(attributes, data)
            call.end()
          } else call.reply(attributes, data)
        },
        failed: (error) => call.fail(error, error.code === 'ERR_HANDLER')
      })
      call.onCancel = () => this.#awaited.delete(number)
    } catch {
      call.fail(unwritable(said.data))
    }
  }

  #call(process: Addressed, pid: Pid, said: Said, end: Omit<Awaited, 'number' | 'process'>): number {
    const number = ++this.#numbers
    const start = this.#connection.begin(process.head)
    try {
      writeCall(this.#connection.out, { pid, tag: this.#reference(number) }, said)
    } catch (error) {
      this.#connection.cut(start)
      throw error
    }
    this.#connection.end(start)
    this.#awaited.add({ number, process, ...end })
    this.#connection.resume()
    return number
  }

  /** A process there has answered. What nobody waits for any longer is nothing. */
  replied({ words }: Reference, data: unknown): void {
    const awaited = this.#awaited.get(numberOf(words))
    if (awaited === undefined) return
    this.#awaited.delete(awaited.number)
    if (data instanceof MeshError) awaited.failed(data)
    else awaited.answered(data)
  }

  /** A process that is watched is gone. */
  down({ words }: Reference, reason: unknown): void {
    const process = this.#watches.get(numberOf(words))
    if (process === undefined) return
    this.#forget(process)
    process.gone = reason
    for (const awaited of this.#awaited.values()) {
      if (awaited.process !== process) continue
      this.#awaited.delete(awaited.number)
      awaited.failed(reason === 'noproc' ? absent(process.name) : ended(process.name, reason))
    }
  }

  /** The connection is gone, and whatever it carried. */
  close(error: MeshError): void {
    for (const awaited of this.#awaited.values()) {
      this.#awaited.delete(awaited.number)
      awaited.failed(error)
    }
    for (const { inbound } of this.#unconfirmed.splice(0)) inbound.refuse(error)
  }

  /** Undefined for a name that no process there can have: it could not be written, or the other node would end the connection. */
  #process(name: string): Addressed | undefined {
    const known = this.#addressed.get(name)
    if (known !== undefined) return known
    const to = parsePid(name) ?? name
    if (typeof to === 'string' ? !isAtom(to) : to.node !== this.#connection.peer.node) return undefined
    if (this.#addressed.size >= MOST_WATCHED) this.#unwatch()
    const { self } = this.#processes
    const out = new TermOutput()
    out.begin()
    writeSendHead(out, this.#connection.flags, self, to)
    const process = { name, to, head: out.end(), watch: ++this.#numbers, gone: undefined }
    this.#addressed.set(name, process)
    this.#watches.set(process.watch, process)
    this.#connection.signals.monitor(self, to, this.#reference(process.watch))
    return process
  }

  #unwatch(): void {
    const [oldest] = this.#addressed.values()
    this.#forget(oldest!)
    this.#connection.signals.demonitor(this.#processes.self, oldest!.to, this.#reference(oldest!.watch))
  }

  #forget({ name, watch }: Addressed): void {
    this.#addressed.delete(name)
    this.#watches.delete(watch)
  }

  #reference(number: number): Reference {
    const { node, creation } = this.#processes.self
    return new Reference(node, creation, [number % FIRST_WORD, Math.floor(number / FIRST_WORD), 0])
  }
}

function isAtom(name: string): boolean {
  return [...name].length <= MAX_ATOM && name.isWellFormed()
}

function numberOf(words: readonly number[]): number {
  return words[0]! + words[1]! * FIRST_WORD
}

/** The default type says nothing, and so nobody there is told of it. */
function saidBy({ type, data }: Message): Said {
  return { type: type === DEFAULT_TYPE ? undefined : type, data }
}

function isStream(data: unknown): boolean {
  return typeof data === 'object' && data !== null && Symbol.asyncIterator in data
}

function absent(name: string): MeshError {
  return new MeshError('ERR_NO_RESPONDERS', `there is no process ${name}`)
}

/** What it was asked may have been the cause. */
function ended(name: string, reason: unknown): MeshError {
  return new MeshError(
    'ERR_HANDLER',
    `the process ${name} ended: ${typeof reason === 'string' ? reason : inspect(reason)}`
  )
}

/** As what an Erlang process answers comes. */
function sourceOf(node: string, process: string): string {
  return `erlang://${node}/${encodeURIComponent(process)}`
}

function unwritable(data: unknown): unknown {
  try {
    return refuse(data, Kind.refused | Kind.loneSurrogate, 'an Erlang term')
  } catch (error) {
    return error
  }
}
