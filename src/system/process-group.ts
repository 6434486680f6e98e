/** A child process together with the processes that it starts. */

import { type ChildProcess, type ChildProcessWithoutNullStreams, spawn } from 'node:child_process'
import { once } from 'node:events'
import { createRequire } from 'node:module'
import { setTimeout as sleep } from 'node:timers/promises'

const require = createRequire(import.meta.url)

const IS_WINDOWS = process.platform === 'win32'
/** The time to exit after the input closes, and again after SIGTERM. */
const GRACE_MS = 2_000
/** The time for the last output and the exit status to arrive. */
const SETTLE_MS = 500
const POLL_MS = 20
/** `read` returns when the pipe from this process closes, which also happens if this process is killed. */
const WATCHDOG = 'read _; sleep 1; kill -s TERM -- "-$1" || exit; sleep 2; kill -s KILL -- "-$1"'

/**
 * Process group led by one child. Launchers such as `npx` and `sh -c` do not pass signals on, so the whole group is
 * signalled. A watchdog shell ends the group if this process dies first. Windows has no groups, so `taskkill` ends the
 * child's process tree.
 */
export class ProcessGroup {
  readonly child: ChildProcessWithoutNullStreams
  /** Rejects if the command cannot be executed. */
  readonly started: Promise<unknown>
  /** Resolves when the child has exited or closed a pipe, with a phrase such as "exited with code 1". */
  readonly disconnected: Promise<string>
  readonly #watchdog: ChildProcess | undefined
  #ending: Promise<void> | undefined

  constructor(command: string, args: readonly string[], options: { env: NodeJS.ProcessEnv; cwd: string | undefined }) {
    // On Windows, `npx` and similar commands are batch files, which `spawn` cannot run.
    const start = IS_WINDOWS ? (require('cross-spawn') as typeof spawn) : spawn
    const child = start(command, args, { ...options, detached: !IS_WINDOWS, windowsHide: true })
    this.child = child
    this.started = once(child, 'spawn')
    const broken = new Promise((resolve) => {
      child.on('exit', resolve).on('error', resolve)
      child.stdin.on('error', resolve)
      child.stdout.on('end', resolve).on('error', resolve)
      child.stderr.on('error', resolve)
    })
    this.disconnected = broken.then(async () => {
      await waitUntil(() => this.#hasExited() && child.stdout.closed && child.stderr.closed, SETTLE_MS)
      if (child.signalCode !== null) return `was ended by ${child.signalCode}`
      return child.exitCode === null ? 'closed its input or output' : `exited with code ${child.exitCode}`
    })
    if (!IS_WINDOWS && child.pid !== undefined) this.#watchdog = startWatchdog(child.pid)
  }

  /** Closes the child's input, then sends SIGTERM and SIGKILL to the processes that remain. */
  end(): Promise<void> {
    this.#ending ??= this.#end()
    return this.#ending
  }

  async #end(): Promise<void> {
    const { pid, stdin, stdout, stderr } = this.child
    if (pid === undefined) return
    stdin.end()
    await waitUntil(() => this.#hasExited(), GRACE_MS)
    if (IS_WINDOWS) {
      if (!this.#hasExited()) killTree(this.child)
    } else if (signalGroup(pid, 'SIGTERM') && !(await waitUntil(() => !signalGroup(pid, 0), GRACE_MS))) {
      signalGroup(pid, 'SIGKILL')
    }
    await waitUntil(() => this.#hasExited(), GRACE_MS)
    this.#watchdog?.kill('SIGKILL')
    // A process that has left the group may still hold the pipes.
    for (const pipe of [stdin, stdout, stderr]) pipe.destroy()
  }

  #hasExited(): boolean {
    return this.child.exitCode !== null || this.child.signalCode !== null
  }
}

/** An image without a shell has no watchdog. The child then sees only the end of its input. */
function startWatchdog(group: number): ChildProcess {
  return spawn('/bin/sh', ['-c', WATCHDOG, 'phoenix-mesh-watchdog', String(group)], {
    detached: true,
    stdio: ['pipe', 'ignore', 'ignore'],
    cwd: '/',
    env: { PATH: `/usr/bin:/bin:${process.env.PATH ?? ''}` }
  }).on('error', () => {})
}

function killTree(child: ChildProcess): void {
  const options = { stdio: 'ignore', windowsHide: true } as const
  spawn('taskkill', ['/pid', String(child.pid), '/t', '/f'], options).on('error', () => child.kill())
}

/** Returns whether the group still has a process. */
function signalGroup(group: number, signal: NodeJS.Signals | 0): boolean {
  try {
    return process.kill(-group, signal)
  } catch {
    return false
  }
}

/** Uses real time, because processes do. Returns false after the timeout. */
async function waitUntil(condition: () => boolean, timeout: number): Promise<boolean> {
  for (let waited = 0; !condition(); waited += POLL_MS) {
    if (waited >= timeout) return false
    await sleep(POLL_MS)
  }
  return true
}
