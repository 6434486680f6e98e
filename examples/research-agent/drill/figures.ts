// Compares the mock's ledger with the job records.
import type { Evidence } from './drill.ts'

const sum = (values: number[]): number => values.reduce((total, value) => total + value, 0)

export function figures({ ledger, jobs, shown, outage }: Evidence): Record<string, number> {
  const paid = ledger.filter(({ state }) => state === 'finished')
  const abandoned = ledger.filter(({ state }) => state === 'abandoned')
  const reports = jobs.filter(({ agent }) => agent === 'researcher')
  const usage = reports.map(({ totalUsage }) => totalUsage?.tokens ?? 0)
  const contenders = paid.filter(({ task, subject }) => task === 'Report' && /^(flood|quiet)/.test(subject))
  const misled = jobs.filter(({ id, result }) => shown[id] !== (Array.isArray(result) ? result.join('') : result?.text))
  return {
    'jobs, with children': jobs.length,
    'jobs that failed': jobs.filter(({ state }) => state !== 'succeeded').length,
    'finished calls': paid.length,
    'finished calls paid twice': paid.length - new Set(paid.map(({ task, subject }) => `${task} ${subject}`)).size,
    'calls cut by the crash': abandoned.length,
    'calls failed by the outage': ledger.length - paid.length - abandoned.length,
    'seconds to finish after the outage': Math.round(
      (Math.max(...jobs.map((job) => job.finishedAt ?? 0)) - outage.to) / 1000
    ),
    'followers with a wrong text': misled.length,
    "flood reports ahead of the quiet tenant's": contenders.findIndex(({ subject }) => subject === 'quiet'),
    'tokens in the ledger': sum(paid.map(({ tokens }) => tokens)),
    'tokens in the job records': sum(usage),
    'tokens of the costliest report': Math.max(...usage)
  }
}
