/** Events for denied actions and changed access rules. */

import type { Action, Rule } from './core/types.ts'

export type AuthorityEvent =
  /**
   * An action was denied. `from` is the claimed name of the agent or external caller. `rule` is the denying rule, or
   * undefined if no rule allows the action. Repeats are coalesced into one event per second.
   */
  | {
      kind: 'forbidden'
      action: Action
      from: string
      peer: string
      /** The name of the node's certificate, if it has proved one. */
      role?: string
      to: string
      type: string | undefined
      rule: Rule | undefined
      /** Why the presented delegation was rejected. */
      delegation?: string | undefined
      /** Set if the cause is that the sender's host is revoked. */
      revoked?: true | undefined
      count: number
    }
  /** A rule has a type, but its action is not judged for each message. `message` says what the rule means. */
  | { kind: 'authority-type-ignored'; rule: Rule; message: string }
  /** New rules took effect. `rules` is their number. */
  | { kind: 'authority-changed'; rules: number }
  /** The changed rules file is unreadable or invalid. The previous rules stay in effect. */
  | { kind: 'authority-unreadable'; file: string; message: string }
