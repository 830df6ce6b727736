//! Runs deterministic simulations of consensus, of the whole service or of recipes. See `--help`.

use std::process::ExitCode;

use clap::Parser;
use menagerie_integration::TestResult;
use menagerie_integration::scenarios::recipes;
use menagerie_integration::sim::command::SimulateArgs;
use menagerie_integration::sim::consensus::ConsensusSimulation;
use menagerie_integration::sim::minority::FaultyMinoritySimulation;
use menagerie_integration::sim::partitions::NetworkPartitionSimulation;
use menagerie_integration::sim::recipes::command::RecipeSimulation;
use menagerie_integration::sim::service::ServerSimulation;

fn main() -> TestResult<ExitCode> {
    let arguments = SimulateArgs::parse();
    if arguments.service {
        return arguments.search(&ServerSimulation(&arguments), "");
    }
    if arguments.partitions {
        return arguments.search(&NetworkPartitionSimulation { has_unusual_quorums: arguments.unusual_quorums }, "");
    }
    if arguments.faulty_minority {
        return arguments.search(&FaultyMinoritySimulation(ConsensusSimulation(&arguments)), "");
    }
    let Some(names) = &arguments.recipes else { return arguments.search(&ConsensusSimulation(&arguments), "") };
    for scenario in recipes::named(names.as_deref())? {
        let simulation = RecipeSimulation { name: scenario.name(), has_random_settings: arguments.random_settings };
        let code = arguments.search(&simulation, &format!(" --recipes {}", simulation.name))?;
        if code != ExitCode::SUCCESS {
            return Ok(code);
        }
    }
    Ok(ExitCode::SUCCESS)
}
