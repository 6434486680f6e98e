import { encodeCommand } from '../../../../src/consensus/core/state/command.ts'
import { ReplicatedState } from '../../../../src/consensus/core/state/replicated-state.ts'
import type { Outcome, StateMachine } from '../../../../src/consensus/core/state/types.ts'

/** A replica whose log the test writes directly. */
export class LoneReplica {
  readonly state: ReplicatedState
  index: number
  readonly #parts: () => Record<string, StateMachine>

  constructor(parts: () => Record<string, StateMachine>, index = 0) {
    this.#parts = parts
    this.state = new ReplicatedState(parts())
    this.index = index
  }

  /** Applies a command without a session. */
  tell(part: string, body: unknown): Outcome {
    return this.apply(encodeCommand({ session: 0, number: 0, oldest: 0, part, body }))
  }

  in(session: number, number: number, part: string, body: unknown, oldest = 1): Outcome {
    return this.apply(encodeCommand({ session, number, oldest, part, body }))
  }

  apply(data: Uint8Array): Outcome {
    return this.state.apply(data, { index: ++this.index, term: 1 })
  }

  /** Opens a session and returns its number. */
  open(nonce = `nonce-${this.index}`): number {
    return told(this.tell('sessions', { open: nonce })) as number
  }

  /** A new replica restored from this one's snapshot. */
  copy(): LoneReplica {
    const copy = new LoneReplica(this.#parts, this.index)
    copy.state.restore(this.state.snapshot())
    return copy
  }
}

export function told(outcome: Outcome): unknown {
  if (outcome.ok) return outcome.value
  throw new Error(`${outcome.code}: ${outcome.message}`)
}

export function codeOf(outcome: Outcome): string | undefined {
  return outcome.ok ? undefined : outcome.code
}
