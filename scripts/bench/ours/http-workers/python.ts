import { spawnSync } from 'node:child_process'

export const PYTHON: string = process.env['PACKAGE_PYTHON'] ?? 'python3'

const CHECK = 'import importlib.util, sys; assert sys.version_info >= (3, 10) and importlib.util.find_spec("httpx")'

/** Names what the Python package needs, if that is missing. */
export function missingPython(): string | undefined {
  return spawnSync(PYTHON, ['-c', CHECK]).status === 0 ? undefined : 'Python 3.10 with httpx'
}
