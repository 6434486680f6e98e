import { VERSION } from '../envelope/erlang-term/constants.ts'
import type { TermOutput } from '../envelope/erlang-term/output.ts'
import { writeTerm, writeTupleHead } from '../envelope/erlang-term/term-writer.ts'
import { Atom, type Pid, Reference, type Term } from '../envelope/erlang-term/terms.ts'
import { Flag, Header, Operation, PASS_THROUGH } from './constants.ts'
import type { Addressee } from './messages.ts'

/** Writes signals to one Erlang node as length-prefixed frames, using the negotiated `flags`. */
export class SignalWriter {
  readonly #out: TermOutput
  readonly #flags: bigint

  constructor(out: TermOutput, flags: bigint) {
    this.#out = out
    this.#flags = flags
  }

  monitor(from: Pid, to: Pid | string, reference: Reference): void {
    this.#signal(Operation.monitor, [from, named(to), reference])
  }

  demonitor(from: Pid, to: Pid | string, reference: Reference): void {
    this.#signal(Operation.demonitor, [from, named(to), reference])
  }

  /** Tells a process that the one it monitors is gone. */
  down(from: Pid | string, to: Pid, reference: Reference, reason: string): void {
    this.#ended(Operation.payloadMonitorExit, Operation.monitorExit, [named(from), to, reference], reason)
  }

  /** Tells a process that the one it is linked to is gone. */
  exit(from: Pid, to: Pid, reason: string): void {
    this.#ended(Operation.payloadExit, Operation.exit, [from, to], reason)
  }

  unlinked(id: number | bigint, from: Pid, to: Pid): void {
    this.#signal(Operation.unlinkIdAck, [id, from, to])
  }

  #ended(withPayload: number, without: number, elements: Term[], reason: string): void {
    if (this.#flags & Flag.exitPayload) this.#signal(withPayload, elements, new Atom(reason))
    else this.#signal(without, [...elements, new Atom(reason)])
  }

  #signal(operation: number, elements: readonly Term[], payload?: Term): void {
    const start = this.#out.written
    this.#out.word(0)
    writeControl(this.#out, this.#flags, operation, elements)
    if (payload !== undefined) {
      writeVersion(this.#out, this.#flags)
      writeTerm(this.#out, payload)
    }
    this.#out.patch(start, this.#out.written - start - 4)
  }
}

/** Writes the control message of a send. It is constant for a pair of processes. */
export function writeSendHead(out: TermOutput, flags: bigint, from: Pid, to: Addressee): void {
  const unused = new Atom('')
  if (typeof to === 'string') writeControl(out, flags, Operation.regSend, [from, unused, new Atom(to)])
  else if (to instanceof Reference) writeControl(out, flags, Operation.aliasSend, [from, to])
  else if (flags & Flag.sendSender) writeControl(out, flags, Operation.sendSender, [from, to])
  else writeControl(out, flags, Operation.send, [unused, to])
  writeVersion(out, flags)
}

function writeControl(out: TermOutput, flags: bigint, operation: number, elements: readonly Term[]): void {
  out.raw(flags & Flag.distHdrAtomCache ? NO_ATOMS : WITHOUT_HEADER)
  writeTupleHead(out, elements.length + 1)
  out.integer(operation)
  for (const element of elements) writeTerm(out, element)
}

const NO_ATOMS = Uint8Array.of(VERSION, Header.normal, 0)
const WITHOUT_HEADER = Uint8Array.of(PASS_THROUGH, VERSION)

/** A distribution header replaces the version byte of each term. */
function writeVersion(out: TermOutput, flags: bigint): void {
  if (!(flags & Flag.distHdrAtomCache)) out.byte(VERSION)
}

function named(process: Pid | string): Term {
  return typeof process === 'string' ? new Atom(process) : process
}
