/** The sequential model of a register with read, write and compare-and-set. */

import type { Operation } from './history.ts'

/** An interned value. Equal values share a number. */
export type Value = number

/** The register is empty. */
export const ABSENT: Value = 0
/** An unknown state, which matches the first read. */
export const ANY: Value = -1
/** Stands for all values that no step depends on. */
export const OTHER: Value = -2

/** An operation's precondition and effect on the register. */
export interface Step {
  /** The value that the register must hold, if any. `refuses` is a value that it must not hold. */
  readonly needs: Value | undefined
  readonly refuses: Value | undefined
  /** The new value, or undefined if it is unchanged. */
  readonly writes: Value | undefined
  readonly start: number
  /** Infinite if the outcome is unknown. */
  readonly end: number
  readonly operation: Operation
}

/** Converts one key's operations to steps, sorted by start time. Drops reads with unknown outcomes. */
export function stepsOf(history: readonly Operation[]): Step[] {
  const numbers = new Map<string, Value>([['null', ABSENT]])
  const numberOf = (value: unknown): Value => {
    const text = canonical(value)
    const number = numbers.get(text) ?? numbers.size
    numbers.set(text, number)
    return number
  }
  const steps: Step[] = []
  for (const operation of history) {
    const { op, value, start, end, result } = operation
    const common = { needs: undefined, refuses: undefined, writes: undefined, start, end: end ?? Infinity, operation }
    if (op === 'write') steps.push({ ...common, writes: numberOf(value) })
    else if (op === 'read') {
      if (end !== null) steps.push({ ...common, needs: numberOf(result) })
    } else {
      const [expected, wanted] = (value as unknown[]).map(numberOf) as [Value, Value]
      if (end !== null && result === false) steps.push({ ...common, refuses: expected })
      else steps.push({ ...common, needs: expected, writes: wanted })
    }
  }
  return steps.sort((a, b) => a.start - b.start)
}

/** Returns the state after a step, or undefined if its precondition fails. */
export function after(state: Value, { needs, refuses, writes }: Step): Value | undefined {
  if (state !== ANY && ((needs !== undefined && needs !== state) || refuses === state)) return undefined
  return writes ?? needs ?? state
}

/** Serialises deeply equal values identically, regardless of property order. */
function canonical(value: unknown): string {
  if (typeof value !== 'object' || value === null) return JSON.stringify(value ?? null)
  if (Array.isArray(value)) return `[${value.map(canonical).join()}]`
  const entries = Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1))
  return `{${entries.map(([key, item]) => `${JSON.stringify(key)}:${canonical(item)}`).join()}}`
}
