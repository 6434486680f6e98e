import type { Action, Rule } from './core/types.ts'

export type AuthorityEvent =
  /**
   * Something was refused: `from` is the agent's name, or that of somebody outside the mesh, as said; `rule` denies it, and is undefined
   * where none allows it. At most one a second for each of these, the first at once.
   */
  | {
      kind: 'forbidden'
      action: Action
      from: string
      peer: string
      to: string
      type: string | undefined
      rule: Rule | undefined
      /** Why the delegation that was shown does not allow it. */
      delegation?: string | undefined
      /** No rule denies it: his host is revoked. */
      revoked?: true | undefined
      count: number
    }
  /** Other rules are in force, so many. */
  | { kind: 'authority-changed'; rules: number }
  /** The file of the rules has changed and cannot be used: the former ones hold. */
  | { kind: 'authority-unreadable'; file: string; message: string }
