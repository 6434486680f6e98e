export { needs } from '../../kit/programs.ts'
