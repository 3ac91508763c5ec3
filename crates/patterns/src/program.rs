//! Compiles a syntax tree to the instructions of the backtracking matcher.

use std::collections::BTreeMap;

use crate::syntax::{Assertion, Folding, Node, Repeat, Set, Tree};

/// A group's registers hold its start, its end, and the start of an attempt that has not reached the end.
pub(crate) const GROUP_REGISTERS: usize = 3;

/// A Java expression that is matched by backtracking, as in Java.
///
/// Its methods subtract their work from `steps`, and fail with [`crate::Error::TooComplex`] when none are left.
pub struct Matcher {
    pub(crate) instructions: Vec<Instruction>,
    pub(crate) register_count: usize,
    pub(crate) group_count: usize,
    pub(crate) group_names: BTreeMap<String, usize>,
}

pub(crate) enum Instruction {
    Character(Set),
    /// A greedy repetition of one character, which needs one stack frame whatever its length.
    Run(Set, Repeat),
    Assert(Assertion),
    /// Continues, and on failure resumes at this address.
    Fork(usize),
    Jump(usize),
    StartGroup(usize),
    EndGroup(usize),
    Backreference(usize, Folding),
    /// A loop has two registers: its count, and the position at which the last iteration started.
    ResetLoop(usize),
    /// Enters the body, which follows, or leaves the loop.
    Loop {
        register: usize,
        repeat: Repeat,
        exit: usize,
    },
    CountIteration(usize),
    /// Runs the following instructions up to their `Accept`, and never backtracks into them.
    Isolated {
        kind: Isolation,
        exit: usize,
    },
    Accept,
}

#[derive(Clone, Copy)]
pub(crate) enum Isolation {
    Atomic,
    Lookahead { is_negated: bool },
    Lookbehind { is_negated: bool, length_max: usize },
}

impl std::fmt::Debug for Matcher {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Matcher").finish_non_exhaustive()
    }
}

impl Matcher {
    pub(crate) fn new(tree: &Tree) -> Self {
        let mut matcher = Self {
            instructions: Vec::new(),
            register_count: GROUP_REGISTERS * (tree.group_count + 1),
            group_count: tree.group_count,
            group_names: tree.group_names.clone(),
        };
        matcher.compile(&tree.root);
        matcher.emit(Instruction::Accept);
        matcher
    }

    /// The number of capturing groups.
    pub fn group_count(&self) -> usize {
        self.group_count
    }

    /// Returns an estimate of the matcher's size in memory.
    pub fn memory_bytes(&self) -> usize {
        let sets = self.instructions.iter().map(|it| match it {
            Instruction::Character(set) | Instruction::Run(set, _) => size_of_val(set.ranges()),
            _ => 0,
        });
        size_of_val(&self.instructions[..]) + sets.sum::<usize>()
    }

    fn emit(&mut self, instruction: Instruction) -> usize {
        self.instructions.push(instruction);
        self.instructions.len() - 1
    }

    /// Makes the instruction at `address` lead to the next one that is emitted.
    fn link(&mut self, address: usize) {
        let next = self.instructions.len();
        match &mut self.instructions[address] {
            Instruction::Fork(exit)
            | Instruction::Jump(exit)
            | Instruction::Loop { exit, .. }
            | Instruction::Isolated { exit, .. } => *exit = next,
            _ => unreachable!("only these hold an address"),
        }
    }

    fn compile(&mut self, node: &Node) {
        match node {
            Node::Set(set) => _ = self.emit(Instruction::Character(set.clone())),
            Node::Assertion(assertion) => _ = self.emit(Instruction::Assert(*assertion)),
            Node::Backreference(group, folding) => {
                self.emit(Instruction::Backreference(*group, *folding));
            }
            Node::Sequence(parts) => parts.iter().for_each(|it| self.compile(it)),
            Node::Alternatives(parts) => {
                let (last, others) = parts.split_last().expect("there are at least two");
                let mut jumps = Vec::new();
                for part in others {
                    let fork = self.emit(Instruction::Fork(0));
                    self.compile(part);
                    jumps.push(self.emit(Instruction::Jump(0)));
                    self.link(fork);
                }
                self.compile(last);
                jumps.into_iter().for_each(|it| self.link(it));
            }
            Node::Group(group, body) => {
                self.emit(Instruction::StartGroup(*group));
                self.compile(body);
                self.emit(Instruction::EndGroup(*group));
            }
            Node::Repeat(repeat, body) => self.compile_repeat(*repeat, body),
            Node::Atomic(body) => self.compile_isolated(Isolation::Atomic, body),
            &Node::Lookaround { is_behind, is_negated, ref body } => {
                let kind = match is_behind {
                    true => Isolation::Lookbehind { is_negated, length_max: body.lengths().1 },
                    false => Isolation::Lookahead { is_negated },
                };
                self.compile_isolated(kind, body);
            }
        }
    }

    fn compile_repeat(&mut self, repeat: Repeat, body: &Node) {
        if let (Node::Set(set), false) = (body, repeat.is_lazy) {
            self.emit(Instruction::Run(set.clone(), repeat));
            return;
        }
        let register = self.register_count;
        self.register_count += 2;
        self.emit(Instruction::ResetLoop(register));
        let head = self.emit(Instruction::Loop { register, repeat, exit: 0 });
        self.emit(Instruction::CountIteration(register));
        self.compile(body);
        self.emit(Instruction::Jump(head));
        self.link(head);
    }

    fn compile_isolated(&mut self, kind: Isolation, body: &Node) {
        let head = self.emit(Instruction::Isolated { kind, exit: 0 });
        self.compile(body);
        self.emit(Instruction::Accept);
        self.link(head);
    }
}
