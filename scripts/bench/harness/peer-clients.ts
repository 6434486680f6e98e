/**
 * Installs and loads the clients of other messaging systems. They are a package of their own in `../peers`, so the
 * project's install and checks do not need them. `npx tsc -p scripts/bench/peers` checks their types.
 */
import { execFileSync } from 'node:child_process'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import type { LinkContender } from '../links/types.ts'
import type { Contender, Solo } from './types.ts'

const FOLDER = new URL('../peers/', import.meta.url)
/** A copy of the lock file that was installed last. */
const INSTALLED = new URL('node_modules/.installed', FOLDER)

export const PEERS = [
  ...['nats', 'nats-jetstream', 'nats-kv', 'nats-work-queue', 'nats-work-queue-unsynced'],
  ...['nats-stream', 'nats-stream-unsynced', 'rabbitmq', 'grpc', 'zeromq']
]

/** Does nothing if the locked versions are installed. */
export function installPeerClients(): void {
  const lock = readFileSync(new URL('package-lock.json', FOLDER), 'utf8')
  if (existsSync(INSTALLED) && readFileSync(INSTALLED, 'utf8') === lock) return
  console.error('Installing Restate and the clients of NATS, RabbitMQ, DBOS, gRPC and ZeroMQ in scripts/bench/peers.')
  execFileSync('npm', ['ci', '--ignore-scripts', '--no-audit', '--no-fund'], { cwd: FOLDER, stdio: ['ignore', 2, 2] })
  writeFileSync(INSTALLED, lock)
}

export async function loadPeer(name: string): Promise<Contender> {
  const module: { contender: Contender } = await import(new URL(`${name}.ts`, FOLDER).href)
  return module.contender
}

export async function loadLinkPeer(name: string): Promise<LinkContender> {
  const module: { linkContender: LinkContender } = await import(new URL(`${name}.ts`, FOLDER).href)
  return module.linkContender
}

export async function loadSoloPeer(name: string): Promise<Solo> {
  const module: { solo: Solo } = await import(new URL(`${name}.ts`, FOLDER).href)
  return module.solo
}
