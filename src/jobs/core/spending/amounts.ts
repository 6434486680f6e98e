/** Reads the amounts of estimates and reports. */

import type { Amounts, Estimate, ReportedUsage } from '../../../../protocols/replicated-jobs/messages.ts'

export function amountOf(amounts: Amounts, resource: string): number {
  return amounts.find(([name]) => name === resource)?.[1] ?? 0
}

/** What the rates and budgets keep free for a call in flight. The user's estimates come first. */
export function reservedBy({ uses, guesses }: Pick<Estimate, 'uses' | 'guesses'>): Amounts {
  return guesses === undefined
    ? uses
    : [...uses, ...guesses.map(([resource, reserved]) => [resource, reserved] as const)]
}

/** What a call counts if it reports nothing more. */
export function assumedFor({ uses, guesses = [], reported }: Estimate & { reported?: Amounts | undefined }): Amounts {
  return reported ?? [...uses, ...guesses.map(([resource, , assumed]) => [resource, assumed] as const)]
}

/** An upper estimate of its encoded size. */
export function usageBytes({ used, granted, unestimated = [], provider = '', stem = '' }: ReportedUsage): number {
  const names = [...used, ...granted, ...unestimated].map(([resource]) => resource)
  return [...names, provider, stem].reduce((bytes, name) => bytes + 10 + 3 * name.length, 160)
}
