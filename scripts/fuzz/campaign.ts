/** Runs fuzz targets in worker processes and collects their results. */

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'

const WORKER = fileURLToPath(new URL('./worker.ts', import.meta.url))
const DEFAULTS = { url: new URL('./targets/index.ts', import.meta.url).href, runs: -1, hang: 60_000, memory: 2_048 }
/** Targets per process. Start-up takes seconds, but libFuzzer retains 24 MB per target until exit. */
const TARGETS_PER_PROCESS = 32

export interface Campaign {
  /** The Node.js command from `nodeForJazzer`. */
  readonly node: readonly string[]
  /** Target names. */
  readonly names: readonly string[]
  /** Time budget per target. */
  readonly ms: number
  /** Maximum inputs per target, including the corpus. By default only time limits them. */
  readonly runs?: number
  /** URL of the module that exports `targets`. */
  readonly url?: string
  /** Timeout per input, in ms. Defaults to one minute, which is ample on a busy machine. */
  readonly hang?: number
  /** Memory limit per process in MiB, including libFuzzer's. Default 2,048. */
  readonly memory?: number
}

export interface Task extends Required<Omit<Campaign, 'node'>> {
  /** An empty scratch folder, removed afterwards. */
  readonly folder: string
  /** The folder of instrumented modules, which lasts for the whole campaign. */
  readonly cache: string
  /** Id of the process that receives the results. */
  readonly parent: number
}

/** The result of fuzzing one target. */
export interface Outcome {
  readonly name: string
  /** Number of inputs run, or undefined if one crashed the process. */
  readonly played: number | undefined
  /** After a clean run, the inputs that cover code which neither the seeds nor a shorter input cover. */
  readonly corpus: readonly Uint8Array[]
  readonly fault: Fault | undefined
}

/** A decoder failure found by the fuzzer. */
export interface Fault {
  /** Undefined if no single input caused it. */
  readonly input: Uint8Array | undefined
  readonly text: string
}

/** Fuzzes targets sequentially and reports each outcome. Continues after a hang or memory exhaustion. */
export async function fuzz({ node, names, ...others }: Campaign, onOutcome: (outcome: Outcome) => void): Promise<void> {
  const cache = mkdtempSync(join(tmpdir(), 'phoenix-fuzz-'))
  try {
    for (let left = names; left.length > 0; ) {
      const folder = mkdtempSync(join(cache, 'task-'))
      const own = { names: left.slice(0, TARGETS_PER_PROCESS), folder, cache, parent: process.pid }
      left = left.slice(await play(node, { ...DEFAULTS, ...others, ...own }, onOutcome))
    }
  } finally {
    rmSync(cache, { recursive: true })
  }
}

/** Returns the number of targets run, which is lower than requested if one crashed the process. */
async function play(node: readonly string[], task: Task, onOutcome: (outcome: Outcome) => void): Promise<number> {
  // libFuzzer must hit its memory limit before V8 does, because only libFuzzer reports the input.
  const flags = [`--max-old-space-size=${2 * task.memory}`, '--disable-warning=ExperimentalWarning']
  // libFuzzer limits the peak memory, which on Linux starts at the size of the parent. A shell is a small parent.
  const child = spawn('sh', ['-c', '"$@"; exit', 'sh', ...node, ...flags, WORKER, JSON.stringify(task)], {
    stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
    serialization: 'advanced'
  })
  let played = 0
  child.on('message', (outcome: Outcome) => {
    played++
    onOutcome(outcome)
  })
  let outputTail = ''
  child.stderr!.setEncoding('utf8').on('data', (text) => {
    outputTail = (outputTail + text).slice(-4_000)
  })
  const [code, signal] = await once(child, 'close')
  if (played === task.names.length) return played
  const input = inputOf(task)
  if (!existsSync(input)) throw new Error(`the fuzzer's process ended with ${code ?? signal}:\n${outputTail}`)
  const text = /ERROR: libFuzzer: (.*)/.exec(outputTail)?.[1] ?? outputTail
  onOutcome({ name: task.names[played]!, played: undefined, corpus: [], fault: { input: readFileSync(input), text } })
  return played + 1
}

/** The file in which libFuzzer saves a crashing input. */
export function inputOf({ folder }: Task): string {
  return join(folder, 'input')
}

/** Returns the command that replays an input. */
export function replayInput(name: string, input: Uint8Array | undefined): string {
  const only = `npm run fuzz -- --only "${name}"`
  return input === undefined ? only : `${only} --input ${Buffer.from(input).toString('base64')}`
}
