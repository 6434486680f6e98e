import { CONTROL_LIMIT, checkTerm, isTooLarge } from '../envelope/decoded-size/check.ts'
import { Tag, VERSION } from '../envelope/erlang-term/constants.ts'
import { readData } from '../envelope/erlang-term/data-reader.ts'
import { malformed, type TermInput } from '../envelope/erlang-term/input.ts'
import { readIdentifier, readSmall } from '../envelope/erlang-term/term-reader.ts'
import { Pid, Reference } from '../envelope/erlang-term/terms.ts'
import { Operation } from './constants.ts'
import { readControlTerm } from './control-term.ts'
import type { Signal } from './messages.ts'

/**
 * Reads an Erlang control message and leaves `input` at its payload. `headed` means that a distribution header came
 * first, so terms have no version byte. Throws `ERR_MALFORMED`.
 */
export function readSignal(input: TermInput, headed: boolean): Signal {
  readVersion(input, headed)
  if (input.byte() !== Tag.smallTuple) throw malformed('expected a control message tuple')
  const rest = input.byte() - 2
  const operation = readSmall(input)
  switch (operation) {
    case Operation.regSend:
    case Operation.regSendTraced: {
      const from = readPid(input)
      readControlTerm(input)
      return sent(input, headed, { kind: 'send', from, to: readName(input) }, rest - 2)
    }
    case Operation.sendSender:
    case Operation.sendSenderTraced:
    case Operation.aliasSend:
    case Operation.aliasSendTraced:
      return sent(input, headed, { kind: 'send', from: readPid(input), to: readProcess(input) }, rest - 1)
    case Operation.send:
    case Operation.sendTraced:
      readControlTerm(input)
      return sent(input, headed, { kind: 'send', from: undefined, to: readPid(input) }, rest - 1)
    default:
      return readOther(input, headed, operation, rest)
  }
}

/** Skips `left` unused elements, such as a trace token. */
function sent(input: TermInput, headed: boolean, signal: Signal, left: number): Signal {
  for (; left > 0; left--) readControlTerm(input)
  readVersion(input, headed)
  return signal
}

function readOther(input: TermInput, headed: boolean, operation: number, rest: number): Signal {
  switch (operation) {
    case Operation.monitor:
    case Operation.demonitor: {
      const kind = operation === Operation.monitor ? 'monitor' : 'demonitor'
      return { kind, from: readPid(input), to: readNamed(input), reference: readReference(input) }
    }
    case Operation.monitorExit:
    case Operation.payloadMonitorExit: {
      readControlTerm(input)
      readPid(input)
      const reference = readReference(input)
      if (operation === Operation.payloadMonitorExit) readVersion(input, headed)
      return { kind: 'down', reference, reason: readReason(input) }
    }
    case Operation.link:
      return { kind: 'link', from: readPid(input), to: readPid(input) }
    case Operation.unlinkId:
    case Operation.unlinkIdAck: {
      const id = readControlTerm(input)
      if (typeof id !== 'number' && typeof id !== 'bigint') throw malformed('expected a number')
      const kind = operation === Operation.unlinkId ? 'unlink' : 'unlinked'
      return { kind, id, from: readPid(input), to: readPid(input) }
    }
    case Operation.exit:
    case Operation.exitTraced:
    case Operation.payloadExit:
    case Operation.payloadExitTraced:
      return { kind: 'exit', from: readPid(input), to: readPid(input) }
    default:
      // Safe to ignore: newer OTP versions send only operations that were negotiated.
      if (rest < 0) throw malformed('incomplete control message')
      return { kind: 'other' }
  }
}

/** A crashed process may give its whole state as the reason, which must not cost the connection. */
function readReason(input: TermInput): unknown {
  try {
    checkTerm(input, CONTROL_LIMIT)
  } catch (error) {
    if (isTooLarge(error)) return 'a reason that is too large to decode'
    throw error
  }
  return readData(input)
}

function readVersion(input: TermInput, headed: boolean): void {
  if (!headed && input.byte() !== VERSION) throw malformed('expected version 131')
}

function readPid(input: TermInput): Pid {
  const pid = readIdentifier(input, input.byte())
  if (pid instanceof Pid) return pid
  throw malformed('expected a pid')
}

function readReference(input: TermInput): Reference {
  const reference = readIdentifier(input, input.byte())
  if (reference instanceof Reference) return reference
  throw malformed('expected a reference')
}

/** A pid or an alias. */
function readProcess(input: TermInput): Pid | Reference {
  const process = readIdentifier(input, input.byte())
  if (process instanceof Pid || process instanceof Reference) return process
  throw malformed('expected a pid or an alias')
}

function readName(input: TermInput): string {
  const name = input.atom(input.byte())
  if (name === undefined) throw malformed('expected a registered name')
  return name
}

function readNamed(input: TermInput): Pid | string {
  const start = input.position
  const name = input.atom(input.byte())
  if (name !== undefined) return name
  input.position = start
  return readPid(input)
}
