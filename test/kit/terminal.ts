/** Runs the documentation's console examples in a shell and checks their output. */

import { type ChildProcess, spawn } from 'node:child_process'
import { until } from './until.ts'

/** A command from a `console` block, with its expected output. */
export interface Typed {
  command: string
  lines: string[]
}

/** Parses a console block into its `$ command` lines and their output. */
export function typed(block: string): Typed[] {
  const all: Typed[] = []
  for (const line of block.trimEnd().split('\n')) {
    if (line.startsWith('$ ')) all.push({ command: line.slice(2), lines: [] })
    else all.at(-1)!.lines.push(line)
  }
  return all
}

/** A shell that runs one command after another. */
export class Terminal implements AsyncDisposable {
  readonly #shell: ChildProcess
  #screen = ''
  #marks = 0
  /** The shell has exited, and so has every program that shares its output. */
  #isClosed = false

  constructor(cwd: string, env: NodeJS.ProcessEnv) {
    // Use a separate process group, so that its children can be stopped with it.
    this.#shell = spawn('bash', [], { cwd, env, detached: true }).on('close', () => (this.#isClosed = true))
    for (const stream of [this.#shell.stdout!, this.#shell.stderr!]) {
      stream.setEncoding('utf8').on('data', (text: string) => (this.#screen += text))
    }
  }

  get screen(): string {
    return this.#screen
  }

  /** Runs a command and waits for its expected output. `…` matches anything. */
  async type({ command, lines }: Typed): Promise<void> {
    const from = this.#screen.length
    const mark = `--- ${++this.#marks}`
    this.#shell.stdin!.write(`${command}\necho '${mark}' $?\n`)
    for (const line of lines) await this.prints(line, from)
    const ended = new RegExp(`^${mark} 0$`, 'm')
    if (!runsOn(command)) await until(`the success of ${command}`, () => ended.test(this.#screen), 60_000)
  }

  /** Starts a command that runs until the terminal closes. */
  start({ command }: Typed): void {
    this.#shell.stdin!.write(`${command}\n`)
  }

  hasPrinted(line: string, from = 0): boolean {
    return new RegExp(`^${line.split('…').map(literal).join('.*')}$`, 'm').test(this.#screen.slice(from))
  }

  async prints(line: string, from = 0): Promise<void> {
    const shown = () => this.hasPrinted(line, from)
    await until(`the line ${line}`, shown, 60_000).catch((error: Error) => {
      throw new Error(`${error.message}; there was:\n${this.#screen.slice(from)}`)
    })
  }

  /** Sends Ctrl-C and waits for all programs, because a node outlives its shell and still writes to its folder. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#shell.stdin!.end()
    process.kill(-this.#shell.pid!, 'SIGINT')
    await until('the programs of a terminal to stop', () => this.#isClosed).catch((error: Error) => {
      process.kill(-this.#shell.pid!, 'SIGKILL')
      throw new Error(`${error.message}; there was:\n${this.#screen}`)
    })
  }
}

function runsOn(command: string): boolean {
  return command.endsWith('&')
}

function literal(text: string): string {
  return text.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&').replace(/ +/g, ' +')
}
