/** Mutants of what calls count, and of whose failures they are. */

import type { Mutant } from './types.ts'

const SPENDING = { guarantee: 'a budget holds, and failures stay with their tenant', scenario: 'spending' } as const

export const spending: readonly Mutant[] = [
  {
    ...SPENDING,
    name: 'a call that a crash has cut short counts nothing',
    soon: true,
    file: 'src/jobs/core/spending/spending.ts',
    find: 'if (version < 4) usage.release',
    replace: 'if (true) usage.release'
  },
  {
    ...SPENDING,
    name: 'a repeated correction counts again',
    file: 'src/jobs/core/spending/spending.ts',
    find: 'serial <= (this.serials.get(sender) ?? 0)',
    replace: 'false'
  },
  {
    ...SPENDING,
    name: 'a refused call counts its estimate',
    file: 'src/jobs/worker/step-meter.ts',
    find: 'isRefusal(result.error)',
    replace: 'false'
  },
  {
    ...SPENDING,
    name: 'a report after a timeout is lost',
    file: 'src/jobs/worker/step-meter.ts',
    find: 'this.#corrections.addSoon(this)',
    replace: 'void 0'
  },
  {
    ...SPENDING,
    name: 'durable() reserves nothing',
    file: 'src/ai/model-meter.ts',
    find: '[resource, amount, Math.min(amount, amountOf(assumed, resource))]',
    replace: '[resource, 0, 0]'
  },
  {
    ...SPENDING,
    name: 'a guess fails a job',
    file: 'src/jobs/core/usage-table.ts',
    find: 'stated > 0 ? blocking : 0), stated)',
    replace: 'stated > 0 ? blocking : 0), amount)'
  },
  {
    ...SPENDING,
    name: "a failing tenant's held jobs fill the window",
    file: 'src/jobs/leader/job-dispatcher.ts',
    find: 'countHeld(send.row, 1)\n    send.leaveWindow()',
    replace: 'countHeld(send.row, 1)'
  },
  {
    ...SPENDING,
    name: 'a streak never widens',
    file: 'src/routing/core/tenant-streaks.ts',
    find: 'if (!this.#wide?.isFailing(now)) return false',
    replace: 'return false'
  }
]
