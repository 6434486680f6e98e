/** Maps agent names to Erlang pids and back. */

import { Pid } from '../../../protocols/envelope/erlang-term/terms.ts'

/** At this limit the oldest pid is released. */
const MAX_PIDS = 65_536
/** Range of a pid's id field. Higher bits go into its serial. */
const ID_RANGE = 2 ** 28

/** An agent gets a pid on first use and keeps it until it leaves. */
export class PidTable {
  /** The sender of signals that belong to no agent. */
  readonly self: Pid
  readonly #pids = new Map<string, Pid>()
  readonly #names = new Map<number, string>()
  #last = 1

  constructor(node: string, creation: number) {
    this.self = new Pid(node, 1, 0, creation)
  }

  pid(agent: string): Pid {
    const known = this.#pids.get(agent)
    if (known !== undefined) return known
    if (this.#pids.size >= MAX_PIDS) this.end(this.#pids.keys().next().value!)
    const { node, creation } = this.self
    const number = ++this.#last
    const pid = new Pid(node, number % ID_RANGE, Math.floor(number / ID_RANGE), creation)
    this.#pids.set(agent, pid)
    this.#names.set(number, agent)
    return pid
  }

  /** Undefined if the agent has left or the pid is from an earlier incarnation of this node. */
  name({ id, serial, creation }: Pid): string | undefined {
    return creation === this.self.creation ? this.#names.get(serial * ID_RANGE + id) : undefined
  }

  end(agent: string): void {
    const pid = this.#pids.get(agent)
    if (pid === undefined) return
    this.#pids.delete(agent)
    this.#names.delete(pid.serial * ID_RANGE + pid.id)
  }
}
