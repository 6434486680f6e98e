/** Remembers what the steps without an estimate have reported, so that a limit can hold the next ones. */

import { MAX_LABEL_CHARS, MAX_RESOURCES } from '../../../../protocols/replicated-jobs/constants.ts'
import type { Amounts } from '../../../../protocols/replicated-jobs/messages.ts'
import type { Subject } from '../limit-table.ts'

const MAX_TYPES = 1_024
/** A type with more stems probably makes its names from data, so any of its steps may report. */
const MAX_STEMS = 8
/** No stem has a space. */
const ANY_STEM = ' '

/** The part of a step's name before its first space, digit or separator. The rest often comes from data. */
export function stemOf(name: string): string {
  return /^[^\s\d#/:._-]*/.exec(name.slice(0, MAX_LABEL_CHARS).toWellFormed())![0]
}

/** Replicated, because a daily limit outlasts a leader. A wrong guess only delays a step, and never counts as usage. */
export class PastReports {
  /** By agent and type, and then by stem: the last amount of each resource. The least recent type comes first. */
  readonly types: Map<string, Map<string, Amounts>> = new Map()

  add({ agent, type }: Subject, given: string, amounts: Amounts): void {
    const key = keyOf(agent, type)
    const stems = this.types.get(key) ?? new Map<string, Amounts>()
    const stem = stems.has(given) || stems.size < MAX_STEMS ? given : ANY_STEM
    stems.set(stem, [...new Map([...(stems.get(stem) ?? []), ...amounts])].slice(-MAX_RESOURCES))
    // An agent that has types makes room with its own oldest.
    if (!this.types.delete(key) && this.types.size === MAX_TYPES)
      this.types.delete(
        this.types.keys().find((one) => one.startsWith(keyOf(agent, ''))) ?? this.types.keys().next().value!
      )
    this.types.set(key, stems)
  }

  /** Without a `stem`, it returns the amounts of all the type's steps. */
  of({ agent, type }: Subject, stem?: string): Amounts {
    const stems = this.types.size === 0 ? undefined : this.types.get(keyOf(agent, type))
    if (stems === undefined) return []
    return stem === undefined
      ? [...new Map([...stems.values()].flat())]
      : (stems.get(stem) ?? stems.get(ANY_STEM) ?? [])
  }
}

function keyOf(agent: string, type: string): string {
  return `${agent.length} ${agent}${type}`
}
