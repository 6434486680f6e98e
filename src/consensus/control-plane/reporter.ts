/** Emits `control-plane` events when this node's situation changes. */

import type { Announcement } from '../../../protocols/consensus/announcement.ts'
import type { ControlPlanePhase, GroupEvent } from '../events.ts'
import { conflict, diagnose, lagging, nameOf, type Situation } from './diagnosis.ts'

const FORBIDDEN =
  'The access rules deny this node "vote" on "control-plane", so it neither founds the control plane nor stands by. ' +
  'Allow the action, or remove controlPlane.expect.'

/** A companion group usually follows a change of voters within seconds. */
const LAG_MS = 60_000

interface Report {
  readonly phase: ControlPlanePhase
  readonly message: string
}

export class ControlPlaneReporter {
  readonly #self: string
  readonly #emit: (event: GroupEvent) => void
  #role = ''
  #conflict = ''
  /** When to report the companion group that lags now. Infinity once it is reported. */
  #lagReportAt: number | undefined

  constructor({ self, emit }: { self: string; emit(event: GroupEvent): void }) {
    this.#self = self
    this.#emit = emit
  }

  /** `own` is this node's announcement. */
  update(situation: Situation, own: Announcement | undefined, isForbidden: boolean, now: number): void {
    this.#reportConflict(situation)
    if (own?.member) this.#reportLag(situation, now)
    this.#reportRole(situation, own, isForbidden)
  }

  #reportConflict(situation: Situation): void {
    const { id, nodes } = situation
    const ids = [...new Set([id, ...nodes.map((node) => node.id)])].filter((one) => one !== undefined).sort()
    const conflicting = ids.length > 1 ? ids.join() : ''
    if (conflicting !== '' && conflicting !== this.#conflict) {
      const isGone = id !== undefined && !nodes.some((node) => node.id === id)
      const { message } = isGone ? diagnose(situation) : conflict(nodes, id)
      this.#emit({ kind: 'control-plane', phase: 'conflict', id, message })
    }
    this.#conflict = conflicting
  }

  #reportLag(situation: Situation, now: number): void {
    const lag = lagging(situation)
    this.#lagReportAt = lag && (this.#lagReportAt ?? now + LAG_MS)
    if (lag === undefined || now < this.#lagReportAt!) return
    this.#lagReportAt = Number.POSITIVE_INFINITY
    this.#emit({ kind: 'control-plane', phase: 'lagging', id: situation.id, message: lag.message })
  }

  #reportRole(situation: Situation, own: Announcement | undefined, isForbidden: boolean): void {
    const role = isForbidden
      ? ({ phase: 'forbidden', message: FORBIDDEN } as const)
      : roleOf(this.#self, situation, own)
    if (role === undefined || role.message === this.#role) return
    this.#role = role.message
    this.#emit({ kind: 'control-plane', id: situation.id, ...role })
  }
}

/** Only nodes with `controlPlane.expect` have a role. Other nodes report a formation that they wait for. */
function roleOf(self: string, situation: Situation, own: Announcement | undefined): Report | undefined {
  if (own === undefined && situation.id === undefined) {
    const { reason, message } = diagnose(situation)
    return reason === 'forming' ? { phase: 'forming', message } : undefined
  }
  if (own?.expect === undefined) return undefined
  const { id, nodes } = situation
  if (id === undefined) {
    if (nodes.some((node) => node.id !== undefined)) return undefined
    const { reason, message } = diagnose(situation)
    return { phase: reason === 'mismatch' ? 'mismatch' : 'forming', message }
  }
  if (own.voters.includes(self)) return { phase: 'voter', message: `This node is a voter of ${nameOf(id)}.` }
  return { phase: 'standby', message: `This node stands by to replace a dead voter of ${nameOf(id)}.` }
}
