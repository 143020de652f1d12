;; CPython looks for signals thousands of times in a second, and a suspending import is slow.
;; So this module asks a plain import first.
(module
  (import "env" "isDue" (func $isDue (result i32)))
  (import "env" "preempt" (func $preempt))
  (func (export "look") (result i32)
    (if (call $isDue) (then (call $preempt)))
    (i32.const 0)))
