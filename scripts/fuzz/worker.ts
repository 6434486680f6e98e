/** The worker process that fuzzes targets one after another and reports to its parent. */
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { register } from 'node:module'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { inspect, promisify } from 'node:util'
import {
  asFindingAwareFuzzFn,
  initFuzzing,
  OptionSource,
  OptionsManager,
  registerGlobals,
  startFuzzingNoInit
} from '@jazzer.js/core'
import { registerEsmLoaderHooks } from '@jazzer.js/instrumentor'
import { inputOf, type Outcome, type Task } from './campaign.ts'
import { readCorpus } from './corpus.ts'
import { LeakDetector } from './leak-detector.ts'
import { worthKeeping } from './selection.ts'
import type { Target } from './targets/target.ts'

const TIME_IS_UP = new Error('time is up')

/** Runs pending `nextTick` callbacks. This undocumented call is needed because libFuzzer blocks the thread. */
const tick = (process as unknown as { _tickCallback(): void })._tickCallback

const task: Task = JSON.parse(process.argv[2]!)

// Jazzer.js instruments the wire decoders loaded after this point, but not their libraries.
const settings = new OptionsManager(OptionSource.DefaultCLIOptions)
const watched = [new URL('../../protocols/', import.meta.url), new URL('../../src/', import.meta.url), task.url]
settings.merge(
  {
    includes: watched.map((url) => fileURLToPath(url)),
    excludes: [],
    disableBugDetectors: ['.*'],
    sync: true,
    timeout: task.hang
  },
  OptionSource.ConfigurationFile
)
registerGlobals(settings)
register('./strip-types.ts', import.meta.url)
registerEsmLoaderHooks(await initFuzzing(settings))
register('./module-cache.ts', import.meta.url, { data: task.cache })
const { targets }: { targets: readonly Target[] } = await import(task.url)

const growth = new LeakDetector()
const report = promisify((outcome: Outcome, done: (error: Error | null) => void) => process.send!(outcome, done))
for (const name of task.names) await report(await play(targets.find((one) => one.name === name)!))
process.disconnect()

async function play(target: Target): Promise<Outcome> {
  const [known, found] = [folder(target, 'known'), folder(target, 'found')]
  const kept = readCorpus(target.name)
  for (const [index, input] of [...target.seeds(), ...kept].entries()) writeFileSync(join(known, String(index)), input)

  const end = performance.now() + task.ms
  let played = 0
  let last: Uint8Array | undefined
  const fuzz = (input: Uint8Array): void => {
    // The event loop is blocked, so poll for the parent's exit here.
    if (performance.now() > end || !isRunning(task.parent)) throw TIME_IS_UP
    // Failed streams are retained until the next tick.
    if (++played % 1_000 === 0) tick()
    last = input
    target.play(input)
  }
  const limits = [`-runs=${task.runs}`, `-rss_limit_mb=${task.memory}`]
  const flags = [...limits, `-exact_artifact_path=${inputOf(task)}`, '-verbosity=0']
  const own = settings.clone().merge({ fuzzerOptions: [found, known, ...flags] }, OptionSource.CommandLineArguments)
  const { error = TIME_IS_UP } = await startFuzzingNoInit(asFindingAwareFuzzFn(fuzz, false), own)

  const { name } = target
  const failed = (text: string, input?: Uint8Array): Outcome => ({ name, played, corpus: [], fault: { input, text } })
  if (error !== TIME_IS_UP) return failed(inspect(error, { depth: 8 }), last)
  const grown = growth.look()
  if (grown > 0) return failed(`retained memory grew by ${grown.toFixed()} MiB`)
  const inputs = readdirSync(found).map((name) => readFileSync(join(found, name)))
  return { name, played, corpus: worthKeeping(target, [...kept, ...inputs]), fault: undefined }
}

function isRunning(pid: number): boolean {
  try {
    return process.kill(pid, 0)
  } catch {
    return false
  }
}

function folder(target: Target, kind: string): string {
  const path = join(task.folder, kind, target.name.replaceAll('/', '-'))
  mkdirSync(path, { recursive: true })
  return path
}
