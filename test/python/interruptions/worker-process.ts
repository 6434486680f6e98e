/** Runs python/tests/programs.py, and exchanges lines of JSON with it. */

import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { ROOT } from '../../kit/project.ts'

const KEPT_LOG_CHARS = 8_000

/** A call of the observer of one attempt. */
export interface WorkerEvent {
  readonly attempt: number
  /** The handler has been told that its attempt is over. */
  readonly isAborted: boolean
  readonly method: string
  // biome-ignore lint/suspicious/noExplicitAny: each method has its own arguments
  readonly args: any[]
  /** The worker blocks until it has the method's result. */
  readonly hasAnswer?: true
}

/** The test's process is also the proxy, so it reads an event before any request that the worker has sent after it. */
export class WorkerProcess {
  readonly name: string
  /** Resolves with the exit code or signal once all its events have been handled. */
  readonly closed: Promise<number | string>
  /** The end of its standard error. */
  log = ''
  readonly #child: ChildProcessWithoutNullStreams

  constructor(python: string, name: string, handle: (event: WorkerEvent) => unknown) {
    const env = { ...process.env, PYTHONPATH: join(ROOT, 'python'), MESH_TOKEN: '' }
    const child = spawn(python, [join(ROOT, 'python/tests/programs.py')], { env })
    this.name = name
    this.#child = child
    this.closed = once(child, 'close').then(([code, signal]) => code ?? signal)
    // An answer may be written after a kill.
    child.stdin.on('error', () => {})
    child.stderr.on('data', (chunk) => (this.log = (this.log + chunk).slice(-KEPT_LOG_CHARS)))
    let rest = ''
    child.stdout.on('data', (chunk) => {
      const lines = (rest + chunk).split('\n')
      // A kill may leave the last line incomplete.
      rest = lines.pop()!
      for (const line of lines) {
        const event: WorkerEvent = JSON.parse(line)
        const answer = handle(event)
        if (event.hasAnswer) this.#send(answer ?? null)
      }
    })
  }

  /** `options` are those of its `Worker`. */
  serve(options: object): void {
    this.#send(options)
  }

  kill(signal: 'SIGTERM' | 'SIGKILL'): Promise<number | string> {
    this.#child.kill(signal)
    return this.closed
  }

  #send(value: unknown): void {
    this.#child.stdin.write(`${JSON.stringify(value)}\n`)
  }
}
