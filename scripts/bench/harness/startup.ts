/** Measures the import of a package and the start of a node, in a new process without a compile cache. */
import { execFile } from 'node:child_process'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { baselineRoot } from './baseline.ts'
import type { Job, Measurement } from './types.ts'

const run = promisify(execFile)
const ROOT = new URL('../../../', import.meta.url)

// The programs are plain JavaScript, because loading the TypeScript stripper would add to both figures.
const MESH = `
    const { createNode } = await import('phoenix-mesh')
    await createNode()`
const LIBP2P = `
    const names = ['libp2p', '@libp2p/tcp', '@chainsafe/libp2p-noise', '@libp2p/yamux', '@libp2p/identify', '@libp2p/gossipsub']
    const modules = await Promise.all(names.map((name) => import(name)))
    const { createLibp2p, tcp, noise, yamux, identify, gossipsub } = Object.assign({}, ...modules)
    await createLibp2p({
      addresses: { listen: ['/ip4/127.0.0.1/tcp/0'] },
      transports: [tcp()],
      connectionEncrypters: [noise()],
      streamMuxers: [yamux()],
      services: { identify: identify(), pubsub: gossipsub() }
    })`

let built: Promise<unknown> | undefined
let bundledRelease: Promise<string> | undefined

/** The release is installed with its build tools, but without running its scripts. */
async function bundleRelease(): Promise<string> {
  const cwd = baselineRoot()
  await rm(join(cwd, 'dist'), { recursive: true, force: true })
  await run(process.execPath, ['scripts/bundle-package.js'], { cwd })
  return cwd
}

/** The folder decides which installation a program imports. */
const CONTENDERS: Readonly<Record<string, { start: string; folder(): URL | Promise<string> }>> = {
  ours: { start: MESH, folder: () => ROOT },
  release: { start: MESH, folder: () => (bundledRelease ??= bundleRelease()) },
  libp2p: { start: LIBP2P, folder: () => new URL('../peers/', import.meta.url) },
  'libp2p-deduplicated': { start: LIBP2P, folder: () => ROOT }
}

export async function measureStartup({ contender }: Job): Promise<Measurement> {
  await (built ??= run(process.execPath, ['scripts/prepare.js'], { cwd: ROOT }))
  const { start, folder } = CONTENDERS[contender]!
  const cwd = await folder()
  const program = `
    const from = performance.now()
    ${start}
    const seconds = (performance.now() - from) / 1e3
    const { user, system } = process.cpuUsage()
    const peakMiB = process.memoryUsage.rss() / 2 ** 20
    console.log(JSON.stringify({ messages: 1, seconds, cpuSeconds: (user + system) / 1e6, peakMiB }))
    process.exit()`
  const { NODE_COMPILE_CACHE: _, ...env } = process.env
  const options = { cwd, env, timeout: 60_000 }
  const { stdout } = await run(process.execPath, ['--input-type=module', '--eval', program], options)
  return JSON.parse(stdout)
}
