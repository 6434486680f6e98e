// Builds dist/. npm runs this before it packs, and when it installs a clone or a git URL. It is plain JavaScript,
// because it runs on the user's version of Node.js.
import { execSync } from 'node:child_process'
import { existsSync, rmSync } from 'node:fs'

// `npm ci --omit=dev` in a clone installs no bundler. Such a clone runs the source directly.
const { NODE_ENV, npm_command: command } = process.env
const isProductionInstall = NODE_ENV === 'production' && (command === 'ci' || command === 'install')

if (!isProductionInstall || existsSync('node_modules/rolldown')) {
  // Files from an earlier build must not end up in the package.
  rmSync('dist', { recursive: true, force: true })
  execSync('tsc -p tsconfig.build.json --noCheck --emitDeclarationOnly', { stdio: 'inherit' })
  execSync('node scripts/trim-declarations.js', { stdio: 'inherit' })
  execSync('node scripts/bundle-package.js', { stdio: 'inherit' })
}
