import assert from 'node:assert/strict'
import { EventEmitter, once } from 'node:events'
import { countLate, type Job, type Report, type Summary } from './flights.ts'

interface Run {
  readonly worker: string
  readonly airport: string
  readonly startedAt: number
  lastReportAt: number
  summary?: Summary
}

/** The planner's record of every run of every job, built from the workers' reports. */
export class RunLog {
  readonly #runs: Run[] = []
  readonly #starts = new EventEmitter()

  record(report: Report): void {
    const { worker, airport, at } = report
    if (report.kind === 'started') {
      this.#runs.push({ worker, airport, startedAt: at, lastReportAt: at })
      this.#starts.emit(worker, airport)
      return
    }
    const run = this.#runs.findLast((each) => each.worker === worker && each.airport === airport)!
    run.lastReportAt = at
    if (report.kind === 'finished') run.summary = report.summary
    this.print(`${worker} ${airport} ${report.kind === 'finished' ? 'done' : `${report.percent} %`}`)
  }

  /** Resolves with the airport of the next job that the worker starts. */
  async nextStart(worker: string): Promise<string> {
    const [airport] = await once(this.#starts, worker)
    return airport
  }

  print(text: string): void {
    console.log(`${process.uptime().toFixed(1).padStart(5)} s  ${text}`)
  }

  printResults(): void {
    const airports = this.#runs
      .flatMap(({ airport, summary }) => (summary === undefined ? [] : [[airport, summary] as const]))
      .sort(([, a], [, b]) => b.flights - a.flights)
    console.log('\nThe busiest airports:')
    console.table(Object.fromEntries(airports.slice(0, 5)))

    const workers = [...Map.groupBy(this.#runs, ({ worker }) => worker)].sort(([a], [b]) => a.localeCompare(b))
    console.log('Use of each worker, from its first job to its last:')
    console.table(Object.fromEntries(workers.map(([worker, runs]) => [worker, utilization(runs)])))
  }

  /** Throws unless every job finished once with the right result, and only `interrupted` started twice. */
  verify(jobs: readonly Job[], interrupted: string): void {
    for (const { airport, delays } of jobs) {
      const runs = this.#runs.filter((run) => run.airport === airport)
      assert.equal(runs.length, airport === interrupted ? 2 : 1, `${airport} ran ${runs.length} times`)
      const results = runs.flatMap(({ summary }) => summary ?? [])
      assert.deepEqual(results, [{ flights: delays.length, late: countLate(delays) }], `${airport} has a wrong result`)
    }
  }
}

function utilization(runs: readonly Run[]): Record<string, number> {
  const busy = runs.reduce((sum, run) => sum + run.lastReportAt - run.startedAt, 0)
  const present = runs.at(-1)!.lastReportAt - runs[0]!.startedAt
  return {
    'jobs finished': runs.filter((run) => run.summary !== undefined).length,
    'busy seconds': Math.round(busy / 100) / 10,
    'busy %': Math.round((100 * busy) / present)
  }
}
