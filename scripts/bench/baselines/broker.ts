/** Starts third-party brokers and drives load against them. */

import { type SpawnOptions, spawn } from 'node:child_process'
import { accessSync, constants, existsSync } from 'node:fs'
import { connect, createServer, type Socket } from 'node:net'
import { delimiter, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { folder } from '../harness/folder.ts'

/** A broker process with its own folder, started for one measurement. */
export interface Broker {
  command: string
  args(port: number, path: string): string[]
  /** Variables to add to this process's environment. */
  env?(port: number, path: string): NodeJS.ProcessEnv
  /** Default: the current user, and SIGKILL. */
  options?: Pick<SpawnOptions, 'uid' | 'gid' | 'killSignal'>
}

export interface RunningBroker {
  port: number
  pid: number
  /** The broker's folder. */
  path: string
  stop(): void
}

/** A publisher's connection to a broker. */
export interface BrokerConnection {
  /** Resolves when messages may be sent. */
  ready: Promise<void>
  /** `done` is called when the broker has acknowledged it. */
  send(payload: Uint8Array, done: () => void): void
}

/** Names the missing prerequisites, if any: the brokers, or `/proc` for measuring their resource use. */
export function missingPrograms(...commands: string[]): string | undefined {
  if (!existsSync('/proc/self/stat')) return '/proc'
  return commands.filter((command) => folderOf(command) === undefined).join(' and ') || undefined
}

/** The first folder on the PATH that has the program. */
export function folderOf(command: string): string | undefined {
  return (process.env['PATH'] ?? '').split(delimiter).find((path) => {
    try {
      accessSync(join(path, command), constants.X_OK)
      return true
    } catch {
      return false
    }
  })
}

/** Starts a broker, which is stopped when this process exits. */
export async function startBroker({ command, args, env, options }: Broker): Promise<RunningBroker> {
  const { path, remove } = folder()
  const port = await freePort()
  const child = spawn(command, args(port, path), {
    ...options,
    stdio: 'ignore',
    env: { ...process.env, ...env?.(port, path) }
  })
  const stop = (): void => {
    process.off('exit', stop)
    child.kill(options?.killSignal ?? 'SIGKILL')
    remove()
  }
  // The broker must stop writing before its folder is removed.
  process.prependOnceListener('exit', stop)
  await new Promise((resolve, reject) => child.once('spawn', resolve).once('error', reject))
  return { port, pid: child.pid!, path, stop }
}

/** Sends `count` messages, `inFlight` at a time, and waits for the broker's acknowledgements. */
export function flood(
  dialogue: BrokerConnection,
  count: number,
  inFlight: number,
  payload: () => Uint8Array
): Promise<void> {
  return new Promise((resolve) => {
    let sent = 0
    let acknowledged = 0
    const next = (): void => {
      if (sent++ < count) dialogue.send(payload(), done)
    }
    const done = (): void => {
      if (++acknowledged === count) resolve()
      else next()
    }
    for (let i = 0; i < Math.min(count, inFlight); i++) next()
  })
}

export async function freePort(): Promise<number> {
  const server = createServer().listen(0, '127.0.0.1')
  await new Promise((listening) => server.once('listening', listening))
  const { port } = server.address() as { port: number }
  await new Promise((closed) => server.close(closed))
  return port
}

export async function reach(port: number, timeout = 5_000): Promise<Socket> {
  for (const deadline = performance.now() + timeout; performance.now() < deadline; ) {
    const socket = connect(port, '127.0.0.1')
    const reached = await new Promise((told) => {
      socket.once('connect', () => told(true))
      socket.once('error', () => told(false))
    })
    if (reached === true) return socket.setNoDelay(true)
    await sleep(25)
  }
  throw new Error(`nothing is listening on port ${port}`)
}
