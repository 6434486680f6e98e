/** Runs fuzz targets in worker processes and collects their results. */

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'

const PLAYER = fileURLToPath(new URL('./worker.ts', import.meta.url))
const DEFAULTS = { url: new URL('./targets/index.ts', import.meta.url).href, runs: -1, hang: 60_000, memory: 2_048 }
/** Targets that one process plays: to begin takes it seconds, and libFuzzer keeps 24 MB of each until its end. */
const SHARE = 32

export interface Campaign {
  /** The command that runs Node.js, of `nodeForJazzer`. */
  readonly node: readonly string[]
  /** Of the targets. */
  readonly names: readonly string[]
  /** For each target. */
  readonly ms: number
  /** Inputs for each target, known ones included: as many as there is time for. */
  readonly runs?: number
  /** Of the module that exports `targets`. */
  readonly url?: string
  /** ms that one input may take: a minute, far above what any takes on a busy machine. */
  readonly hang?: number
  /** MiB that a process may hold, with what libFuzzer keeps: 2,048. */
  readonly memory?: number
}

export interface Task extends Required<Omit<Campaign, 'node'>> {
  /** For whatever is written: empty, and removed at the end. */
  readonly folder: string
  /** The process that is told. */
  readonly parent: number
}

/** What became of one target. */
export interface Outcome {
  readonly name: string
  /** Inputs that it was given; undefined where the last of them ended the process. */
  readonly played: number | undefined
  /** Those worth keeping, where there is no fault: each runs what neither the seeds nor a shorter one do. */
  readonly corpus: readonly Uint8Array[]
  readonly fault: Fault | undefined
}

/** What a decoder did that it must not. */
export interface Fault {
  /** Undefined where it was no single one. */
  readonly input: Uint8Array | undefined
  readonly text: string
}

/** Plays targets one after the other and tells what became of each. A hang, or an end of memory, does not end the rest. */
export async function fuzz({ node, names, ...others }: Campaign, told: (outcome: Outcome) => void): Promise<void> {
  for (let left = names; left.length > 0; ) {
    const folder = mkdtempSync(join(tmpdir(), 'phoenix-fuzz-'))
    try {
      const own = { names: left.slice(0, SHARE), folder, parent: process.pid }
      left = left.slice(await play(node, { ...DEFAULTS, ...others, ...own }, told))
    } finally {
      rmSync(folder, { recursive: true })
    }
  }
}

/** How many of them were played: fewer where one has ended the process. */
async function play(node: readonly string[], task: Task, told: (outcome: Outcome) => void): Promise<number> {
  // libFuzzer is to notice the end of memory, not V8: it knows the input.
  const flags = [`--max-old-space-size=${2 * task.memory}`, '--disable-warning=ExperimentalWarning']
  const child = spawn(node[0]!, [...node.slice(1), ...flags, PLAYER, JSON.stringify(task)], {
    stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
    serialization: 'advanced'
  })
  let played = 0
  child.on('message', (outcome: Outcome) => {
    played++
    told(outcome)
  })
  let said = ''
  child.stderr!.setEncoding('utf8').on('data', (text) => {
    said = (said + text).slice(-4_000)
  })
  const [code, signal] = await once(child, 'close')
  if (played === task.names.length) return played
  const input = inputOf(task)
  if (!existsSync(input)) throw new Error(`the fuzzer's process ended with ${code ?? signal}:\n${said}`)
  const text = /ERROR: libFuzzer: (.*)/.exec(said)?.[1] ?? said
  told({ name: task.names[played]!, played: undefined, corpus: [], fault: { input: readFileSync(input), text } })
  return played + 1
}

/** Where libFuzzer leaves the input that ended the process. */
export function inputOf({ folder }: Task): string {
  return join(folder, 'input')
}

/** The command that plays an input again. */
export function replayInput(name: string, input: Uint8Array | undefined): string {
  const only = `npm run fuzz -- --only "${name}"`
  return input === undefined ? only : `${only} --input ${Buffer.from(input).toString('base64')}`
}
