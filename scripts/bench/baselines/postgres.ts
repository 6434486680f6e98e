/** Starts a PostgreSQL server on loopback, with a new database cluster and password. */
import { execFileSync } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { chownSync, existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { poll } from '../harness/poll.ts'
import { startBroker } from './broker.ts'

/** PostgreSQL refuses to run as root, so root starts it as `nobody`. */
const USER = process.getuid?.() === 0 ? { uid: 65_534, gid: 65_534 } : undefined

const SETTINGS = {
  listen_addresses: '127.0.0.1',
  unix_socket_directories: '',
  fsync: 'on',
  synchronous_commit: 'on',
  max_connections: 300,
  shared_buffers: '512MB',
  max_wal_size: '4GB'
}

/** Resolves when the server accepts connections. */
export async function startPostgres(): Promise<AsyncDisposable & { url: string }> {
  const password = randomUUID()
  const settings = Object.entries(SETTINGS).flatMap(([name, value]) => ['-c', `${name}=${value}`])
  const server = await startBroker({
    command: 'postgres',
    args: (port, path) => ['-D', initialize(path, password), '-p', String(port), ...settings],
    // SIGKILL would leak the server's shared memory.
    options: { ...USER, killSignal: 'SIGQUIT' }
  })
  const lockFile = join(server.path, 'data', 'postmaster.pid')
  await poll('PostgreSQL to start', async () => isReady(lockFile), { interval: 25, timeout: 30_000 })
  return {
    url: `postgresql://postgres:${password}@127.0.0.1:${server.port}/postgres`,
    async [Symbol.asyncDispose]() {
      // The server deletes files as it exits, which would interrupt the removal of its folder.
      process.kill(server.pid, 'SIGQUIT')
      await poll('PostgreSQL to stop', async () => !existsSync(lockFile))
      server.stop()
    }
  }
}

/** Returns the data folder. */
function initialize(path: string, password: string): string {
  if (USER !== undefined) chownSync(path, USER.uid, USER.gid)
  writeFileSync(join(path, 'password'), password)
  const args = [
    '-D',
    'data',
    '-U',
    'postgres',
    '--auth=scram-sha-256',
    '--pwfile=password',
    '--no-locale',
    '-E',
    'UTF8'
  ]
  execFileSync('initdb', args, { ...USER, cwd: path, stdio: ['ignore', 'ignore', 'inherit'] })
  return join(path, 'data')
}

/** The last line of the lock file is the server's status. */
function isReady(lockFile: string): boolean {
  try {
    return /^ready/m.test(readFileSync(lockFile, 'utf8'))
  } catch {
    return false
  }
}
