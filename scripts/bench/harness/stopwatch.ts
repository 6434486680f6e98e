import { cpuSecondsOf } from './other-process.ts'

/** Measures wall time, and the CPU time of this process and the process ids in `others`. */
export class Stopwatch {
  readonly from = process.hrtime.bigint()
  readonly #cpu = process.cpuUsage()
  readonly #others: readonly { pid: number; before: number }[]

  constructor(others: readonly number[] = []) {
    this.#others = others.map((pid) => ({ pid, before: cpuSecondsOf(pid) }))
  }

  get seconds(): number {
    return Number(process.hrtime.bigint() - this.from) / 1e9
  }

  get cpuSeconds(): number {
    const { user, system } = process.cpuUsage(this.#cpu)
    const others = this.#others.reduce((sum, { pid, before }) => sum + cpuSecondsOf(pid) - before, 0)
    return (user + system) / 1e6 + others
  }
}
