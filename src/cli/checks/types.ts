import type { NodeConfig } from '../../node/config/config.ts'
import type { EnrolmentOptions } from '../../security/hosts/enrolment.ts'

/** One result of a `phoenix doctor` check. */
export interface Finding {
  check: string
  status: 'ok' | 'warning' | 'failure'
  found: string
  /** Suggested fix. Empty if none is needed. */
  remedy: string
}

/** Reports problems as findings and does not throw them. */
export type Check = (
  config: NodeConfig,
  signal: AbortSignal,
  enrolment?: EnrolmentOptions
) => Finding[] | Promise<Finding[]>

export const ok = (check: string, found: string): Finding => ({ check, status: 'ok', found, remedy: '' })
export const warning = (check: string, found: string, remedy: string): Finding => ({
  check,
  status: 'warning',
  found,
  remedy
})
export const failure = (check: string, found: string, remedy: string): Finding => ({
  check,
  status: 'failure',
  found,
  remedy
})

export function reasonOf(error: unknown): string {
  const { code, message } = error as { code?: unknown; message?: string }
  return [code, message ?? String(error)].filter((part) => part !== undefined).join(': ')
}
