import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { join } from 'node:path'

const PYTHON = process.env['PACKAGE_PYTHON'] ?? 'python3'
const PACKAGE = join(import.meta.dirname, '../../../../python')

const CHECK =
  'import importlib.util, sys; assert sys.version_info >= (3, 10) and all(map(importlib.util.find_spec, sys.argv[1:]))'

/** Names what is missing to run the Python package together with `modules`, if anything. */
export function missingPython(...modules: string[]): string | undefined {
  const all = ['httpx', 'websockets', ...modules]
  return spawnSync(PYTHON, ['-c', CHECK, ...all]).status === 0 ? undefined : `Python 3.10 with ${all.join(', ')}`
}

/** Runs a script until it is disposed of, or this process exits. The caller must read its standard output. */
export function startPython(script: string, ...args: string[]): ChildProcess & Disposable {
  const child = spawn(PYTHON, ['-B', script, ...args], {
    env: { ...process.env, PYTHONPATH: PACKAGE, MESH_TOKEN: '' },
    stdio: ['ignore', 'pipe', 'inherit']
  })
  const kill = (): void => {
    process.off('exit', kill)
    child.kill('SIGKILL')
  }
  process.once('exit', kill)
  return Object.assign(child, { [Symbol.dispose]: kill })
}
